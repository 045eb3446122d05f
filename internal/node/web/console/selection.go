package console

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	maxSelected      = 2000
	maxSelectedBytes = 8 << 20
)

var errLargeSelection = inputError(fmt.Sprintf("the console takes %d records with %s at a time: narrow the search, select fewer, or use the command line",
	maxSelected, sizeText(maxSelectedBytes)))

// selection is the records of a topic that a form names.
type selection struct {
	topic    *topicMetadata
	offsets  map[int32][]int64 // sorted, by partition
	count    int
	untested int64 // records that a search for all matches could not test
}

// readSelection reads the places of records from a form. If the form asks for all matches, or names no record, it repeats the
// form's search to its end.
func (v *pageRequest) readSelection() (s selection, err error) {
	query := v.r.FormValue("search")
	places := v.r.Form["record"]
	switch {
	case query != "" && (len(places) == 0 || v.r.Form.Has("all")):
		return v.selectMatches(query)
	case len(places) == 0:
		return s, inputError("no record is selected")
	case len(places) > maxSelected:
		return s, errLargeSelection
	}
	for _, place := range places {
		partition, offset, err := parsePlace(place)
		if err != nil {
			return s, err
		}
		s.add(partition, offset)
	}
	s.topic, err = v.pathTopic()
	return s, err
}

// parsePlace reads PARTITION/OFFSET.
func parsePlace(place string) (int32, int64, error) {
	before, after, _ := strings.Cut(place, "/")
	partition, err1 := strconv.ParseUint(before, 10, 31)
	offset, err2 := parseOffset(after)
	if err1 != nil || err2 != nil {
		return 0, 0, inputError(fmt.Sprintf("%.40q does not specify a record", place))
	}
	return int32(partition), offset, nil
}

func (s *selection) add(partition int32, offset int64) {
	if s.offsets == nil {
		s.offsets = map[int32][]int64{}
	}
	if at, isKnown := slices.BinarySearch(s.offsets[partition], offset); !isKnown {
		s.offsets[partition] = slices.Insert(s.offsets[partition], at, offset)
		s.count++
	}
}

// selectMatches selects all matches of a search, or fails. A part of them would not do: if the rest were replayed later, older
// records would follow newer ones, and a compacted topic would keep an old value.
func (v *pageRequest) selectMatches(query string) (s selection, _ error) {
	form, err := url.ParseQuery(strings.TrimPrefix(query, "?"))
	if err != nil {
		return s, inputError("the form is damaged: search again")
	}
	p, err := v.readSearchForm(form)
	if err != nil {
		return s, err
	}
	var partitions []int32
	for _, part := range p.topic.partitions {
		if n, _ := parseOffset(p.Partition); p.Partition == "" || n == int64(part.Partition) {
			partitions = append(partitions, part.Partition)
		}
	}
	ranges, err := v.openPartitions(p, partitions)
	if err != nil {
		return s, err
	}
	if i := slices.IndexFunc(ranges, func(r records.Range) bool { return r.End == search.NoEnd }); i >= 0 {
		return s, inputError(fmt.Sprintf("not all matches are known, because partition %d cannot be read", ranges[i].Partition))
	}
	placeOf := func(r *search.Record) recordRow { return recordRow{Partition: r.Partition, Offset: r.Offset} }
	readers := make([]search.Reader[recordRow], pageReaders)
	for i := range readers {
		r := v.newReader(p.topic, p.query)
		readers[i] = search.Reader[recordRow]{Scanner: &r.Scanner, Read: r.read, RowOf: placeOf}
	}
	deadline := time.Now().Add(pageTimeout / 2)
	found := search.FindPage(ranges, readers, search.PageOptions{Limit: maxSelected + 1, IsLate: func() bool { return time.Now().After(deadline) }})
	switch {
	case len(found.Errors) > 0:
		return s, found.Errors[0]
	case len(found.Rows) > maxSelected:
		return s, errLargeSelection
	case len(found.Rest) > 0:
		return s, inputError("the search for all matches takes too long: narrow it, select the listed records, or use the command line")
	case len(found.Rows) == 0:
		return s, inputError("no record matches")
	}
	s.topic, s.untested = p.topic, found.Counts.Untested
	for _, row := range found.Rows {
		s.add(row.Partition, row.Offset)
	}
	return s, nil
}

// read calls f with each record, by partition and offset. It fails if one is gone.
func (s selection) read(from *reader, f func(*search.Record) error) error {
	const maxGap = 500 // a new fetch is cheaper than more records that are not wanted
	for _, partition := range slices.Sorted(maps.Keys(s.offsets)) {
		for rest := s.offsets[partition]; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n]-rest[n-1] <= maxGap {
				n++
			}
			wanted := rest[:n]
			_, err := from.read(records.Range{Topic: s.topic.name, Partition: partition, Start: rest[0], End: rest[n-1] + 1}, func(r *search.Record) error {
				if len(wanted) == 0 || r.Offset != wanted[0] {
					return nil
				}
				wanted = wanted[1:]
				if r.LacksHeaders {
					return inputError(fmt.Sprintf("the headers of offset %d are too large for the console: use the command line", r.Offset))
				}
				return f(r)
			})
			if err != nil {
				return err
			}
			if len(wanted) > 0 {
				return inputError(fmt.Sprintf("partition %d has no record with offset %d any more", partition, wanted[0]))
			}
			rest = rest[n:]
		}
	}
	return nil
}

// commandLine returns the commands that print the records as JSON.
func (s selection) commandLine() suggest.Line {
	const offsetsInFilter = 150
	var commands []suggest.Line
	for _, partition := range slices.Sorted(maps.Keys(s.offsets)) {
		for offsets := range slices.Chunk(s.offsets[partition], offsetsInFilter) {
			start, end := offsets[0], offsets[len(offsets)-1]+1
			words := suggest.Options{"-p", fmt.Sprint(partition), "--offset", fmt.Sprint(start), "--until-offset", fmt.Sprint(end), "-o", "json"}
			if end-start > int64(len(offsets)) {
				words = append(words, "--filter", "offset in "+strings.ReplaceAll(fmt.Sprint(offsets), " ", ","))
			}
			commands = append(commands, suggest.Unlogged("barnabas consume %s %s", s.topic.name, words))
		}
	}
	if len(commands) == 1 {
		return commands[0]
	}
	return suggest.Join("&&", commands...).Subshell()
}

// String describes the selection for the audit log.
func (s selection) String() string {
	var ranges []records.Range
	for _, partition := range slices.Sorted(maps.Keys(s.offsets)) {
		offsets := s.offsets[partition]
		ranges = append(ranges, records.Range{Topic: s.topic.name, Partition: partition, Start: offsets[0], End: offsets[len(offsets)-1] + 1})
	}
	return fmt.Sprintf("%s of %.500s", ops.FormatCount(s.count, "record"), search.FormatRanges(ranges))
}

// partsOf returns the key, the value, and the name and the value of each header.
func partsOf(r *kgo.Record) [][]byte {
	parts := [][]byte{r.Key, r.Value}
	for _, h := range r.Headers {
		parts = append(parts, []byte(h.Key), h.Value)
	}
	return parts
}

// downloadRecords sends the selected records, oldest first, as consume -o json prints them.
func (v *pageRequest) downloadRecords() error {
	end, err := v.beginRead()
	if err != nil {
		return err
	}
	defer end()
	s, err := v.readSelection()
	if err != nil {
		return err
	}
	type line struct {
		place recordRow
		text  []byte
	}
	var lines []line
	total := 0
	from := v.newReader(s.topic, search.Query{})
	err = v.who.Administer("Topic:"+s.topic.name, "download "+s.String(), func() error {
		return s.read(from, func(r *search.Record) error {
			size := total
			for _, part := range partsOf(&r.Record) {
				size += records.JSONBytes(part)
			}
			if size > maxSelectedBytes {
				return errLargeSelection
			}
			key, _ := from.Decode(&r.Record, false) // the line has the bytes in any case
			value, _ := from.Decode(&r.Record, true)
			text := records.AppendJSON(nil, &r.Record, int32(len(s.topic.partitions)), key, value)
			lines, total = append(lines, line{recordRow{Partition: r.Partition, Time: r.Timestamp}, text}), total+len(text)
			return nil
		})
	})
	if err != nil {
		return err
	}
	content := make([]byte, 0, total)
	for _, l := range replay.OldestFirst(lines, func(l line) (int32, time.Time) { return l.place.Partition, l.place.Time }) {
		content = append(content, l.text...)
	}
	name := s.topic.name
	if s.untested > 0 { // a file has no other place for a warning
		name += fmt.Sprintf("-without-%d-untested", s.untested)
	}
	v.sendFile(name+".jsonl", content)
	return nil
}
