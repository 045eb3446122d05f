package console

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	shownInList  = 512       // bytes of a key or a value shown in the record list
	shownOfKey   = 32 << 10  // bytes of the key shown on a record's detail page
	shownOfValue = 256 << 10 // bytes of the value shown on a record's detail page
	shownOfName  = 1 << 10   // bytes shown of each header's name
)

// recordRow is one record.
type recordRow struct {
	Partition int32
	Offset    int64
	Time      time.Time
	Key       displayedData
	Value     displayedData
	Headers   []headerRow
	Size      int
	Outcome   records.Outcome

	HeadersLeftOut  int  // number of further headers that are not in Headers
	HeadersTooLarge bool // the headers exceed headerBytes, so none is shown
}

// Size64 returns the size as an int64, which the template function "bytes" requires.
func (r *recordRow) Size64() int64 { return int64(r.Size) }

type headerRow struct {
	Name  string
	Value displayedData
}

// headersShown is the maximum number of headers that a page shows for one record.
const headersShown = 100

// rowOf returns a record in the form for a list, without its headers.
func (d *decoder) rowOf(r *search.Record) recordRow {
	return recordRow{Partition: r.Partition, Offset: r.Offset, Time: r.Timestamp, Size: r.Size, Outcome: records.OutcomeOf(&r.Record),
		Key: d.decodeForDisplay(serde.KeyOf(&r.Record), shownInList, false), Value: d.decodeForDisplay(serde.ValueOf(&r.Record), shownInList, false)}
}

// detailRow returns a record in the form for its detail page.
func (d *decoder) detailRow(r *search.Record) recordRow {
	row := d.rowOf(r)
	row.Key, row.Value = d.decodeForDisplay(serde.KeyOf(&r.Record), shownOfKey, true), d.decodeForDisplay(serde.ValueOf(&r.Record), shownOfValue, true)
	row.HeadersLeftOut, row.HeadersTooLarge = max(0, len(r.Headers)-headersShown), r.LacksHeaders
	for _, h := range r.Headers[:min(len(r.Headers), headersShown)] {
		name := trimPartialRune([]byte(h.Key[:min(len(h.Key), shownOfName)]))
		row.Headers = append(row.Headers, headerRow{escapeUnprintable(string(name)), formatForDisplay(h.Value, headerBytes, false)})
	}
	return row
}

// recordPage is the data for the detail page of one record.
type recordPage struct {
	Topic string
	recordRow
	Command suggest.Line
}

// NextOffset returns the offset after that of the record.
func (p *recordPage) NextOffset() int64 { return p.Offset + 1 }

func (v *pageRequest) serveRecord() error {
	p := &recordPage{Topic: v.r.PathValue("topic")}
	err := v.readRecord(func(r *search.Record) {
		p.recordRow = (&decoder{visit: v}).detailRow(r)
	})
	if err != nil {
		return err
	}
	p.Command = suggest.Command("barnabas consume %s -p %d --offset %d -n 1", p.Topic, p.Partition, p.Offset)
	return v.showPage("record", fmt.Sprintf("%s-%d @ %d", p.Topic, p.Partition, p.Offset), "topics", p)
}

// downloadRecordValue sends the value of a record as it is.
func (v *pageRequest) downloadRecordValue() error {
	var value []byte
	name := ""
	err := v.readRecord(func(r *search.Record) {
		value, name = bytes.Clone(r.Value), fmt.Sprintf("%s-%d-%d.bin", v.r.PathValue("topic"), r.Partition, r.Offset)
	})
	if err != nil {
		return err
	}
	v.sendFile(name, value)
	return nil
}

func (v *pageRequest) sendFile(name string, content []byte) {
	v.w.Header().Set("Content-Type", "application/octet-stream")
	v.w.Header().Set("Content-Disposition", "attachment; filename="+strconv.Quote(name)) // names of topics have only letters, digits and ._-
	v.w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	v.w.WriteHeader(http.StatusOK)
	v.w.Write(content)
}

// readRecord calls f with the record that the URL names.
func (v *pageRequest) readRecord(f func(r *search.Record)) error {
	partition, err1 := strconv.ParseInt(v.r.PathValue("partition"), 10, 32)
	offset, err2 := strconv.ParseInt(v.r.PathValue("offset"), 10, 64)
	if err1 != nil || err2 != nil || partition < 0 || offset < 0 {
		return inputError("the URL does not specify a record")
	}
	end, err := v.beginRead()
	if err != nil {
		return err
	}
	defer end()
	t, err := v.pathTopic()
	if err != nil {
		return err
	}
	if partition >= int64(len(t.partitions)) {
		return protocol.ErrUnknownTopicOrPartition
	}
	found := false
	wanted := records.Range{Topic: t.name, Partition: int32(partition), Start: offset, End: offset + 1}
	name := protocol.TopicPartition{Topic: t.name, Partition: wanted.Partition}
	last := ops.ListOffsets(v.ctx, v.newOpsClient(t), []protocol.TopicPartition{name}, ops.LatestOffset)[name]
	if err = offsetError(last.Err, t.name); err == nil && (last.Offset < 0 || offset < last.Offset) {
		_, err = v.newReader(t, search.Query{}).read(wanted, func(r *search.Record) error {
			found = true
			f(r)
			return nil
		})
	}
	if err == nil && !found {
		return inputError(fmt.Sprintf("partition %d has no record with offset %d: it has been deleted, or is not there yet", partition, offset))
	}
	return err
}
