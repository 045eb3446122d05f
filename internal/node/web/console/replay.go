package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
)

// replayBatchBytes is the size up to which replayed records share a batch.
const replayBatchBytes = 16 << 10

// replayPage is the form that writes selected records again, with the preview of what it would write.
type replayPage struct {
	Topic, Target string
	Partitioner   string
	Origins       string // other topics whose dead letters may go to Target, separated by commas
	AsksOrigin    bool   // a selected record is a dead letter of another topic than Target
	KeepsTime     bool
	Edit          *editForm // only for a single record
	Rows          []*replayRow
	Notes         []string // of the preview
	Plan          string   // the token that confirms the preview; empty if there is none
	IsOutdated    bool     // the submitted token was that of another preview
	Command       suggest.Line
	Failure       *displayedError

	HasUncommitted, TakesUncommitted bool

	isEdited, losesEncryption bool
	digest                    [sha256.Size]byte // of the preview
}

// Partitioners returns the choices of the form.
func (p *replayPage) Partitioners() []string { return replay.Partitioners() }

// Replayed returns the rows that are not left out.
func (p *replayPage) Replayed() []*replayRow {
	return slices.DeleteFunc(slices.Clone(p.Rows), func(r *replayRow) bool { return r.IsLeftOut })
}

type replayRow struct {
	recordRow       // with the place of the original
	To        int32 // the partition in the target
	IsWritten bool
	IsLeftOut bool // for the outcome of its transaction

	record    kgo.Record
	hasNewKey bool
}

// serveReplay writes records only if they are exactly those of the preview that the person has seen, and only once.
func (v *pageRequest) serveReplay() error {
	isConfirmed := v.r.PostFormValue("do") == "execute"
	if isConfirmed { // a second click makes the browser drop this request, which must not end halfway then
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.ctx), pageTimeout)
		defer cancel()
		v.ctx = ctx
	}
	s, err := v.readSelection("record")
	if err != nil {
		return err
	}
	end, err := v.h.reads.begin(v.who.Principal)
	if err != nil {
		return err
	}
	defer end()
	p := &replayPage{Topic: s.topic.name, Target: v.trimmedFormValue("target"), Partitioner: v.trimmedFormValue("partitioner"),
		KeepsTime: v.trimmedFormValue("keep-time") != "", TakesUncommitted: v.trimmedFormValue("uncommitted") != "", Origins: v.trimmedFormValue("origin")}
	from := v.newReader(s.topic, search.Query{})
	if err := p.readRows(s, from); err != nil {
		return err
	}
	p.Target = cmp.Or(p.Target, p.commonOrigin())
	var target *topicMetadata
	if err = p.edit(&from.decoder, v.r.PostForm); err == nil {
		target, err = v.planReplay(p, s)
	}
	if err == nil && isConfirmed {
		if err = v.confirmReplay(p, s, target); err == nil && !p.IsOutdated {
			return v.seeOther("/topics/"+target.name+"/records", "replayed", strconv.Itoa(len(p.Replayed())))
		}
	}
	if err == nil {
		p.Plan = v.h.previews.add(v.who.Principal, p.digest)
	} else {
		p.Command, p.Failure = suggest.Line{}, v.toDisplayedError(err)
	}
	return v.showPage("replay", p.Topic+": replay", "topics", p)
}

// confirmReplay writes the records, or sets p.IsOutdated.
func (v *pageRequest) confirmReplay(p *replayPage, s selection, target *topicMetadata) error {
	seen, isOpen := v.h.previews.take(v.who.Principal, v.r.PostFormValue("plan"))
	if !isOpen {
		return inputError("this preview was confirmed already, or has expired: look at the records of " + target.name + " before you replay again")
	}
	p.IsOutdated = seen != p.digest
	if p.IsOutdated {
		return nil
	}
	what := "replay " + s.String()
	if p.isEdited {
		what += ", edited"
	}
	if leftOut := len(p.Rows) - len(p.Replayed()); leftOut > 0 {
		what += fmt.Sprintf(", without %d uncommitted", leftOut)
	}
	return v.who.Administer("Topic:"+target.name, what, func() error { return v.writeReplay(p, target) })
}

func (p *replayPage) readRows(s selection, from *reader) error {
	const headerOverhead = 48
	size := 0
	return s.read(from, func(r *search.Record) error {
		size += r.Size + headerOverhead*len(r.Headers)
		if size > maxSelectedBytes {
			return errLargeSelection
		}
		row := &replayRow{recordRow: from.rowOf(r), record: r.Record}
		row.record.Key, row.record.Value, row.record.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
		for i, h := range r.Headers {
			row.record.Headers[i].Value = bytes.Clone(h.Value)
		}
		if row.Outcome != records.Committed {
			p.HasUncommitted, row.IsLeftOut = true, !p.TakesUncommitted
		}
		p.Rows = append(p.Rows, row)
		return nil
	})
}

// commonOrigin returns the topic that all records belong to, or "". For a dead letter, that is the one in which it has failed.
func (p *replayPage) commonOrigin() (topic string) {
	for i, row := range p.Rows {
		origin, isDeadLetter := replay.Origin(&row.record, p.Topic)
		if !isDeadLetter {
			origin.Topic = p.Topic
		}
		if i > 0 && origin.Topic != topic {
			return ""
		}
		topic = origin.Topic
	}
	return topic
}

func (p *replayPage) edit(d *decoder, submitted url.Values) error {
	row := p.Rows[0]
	if len(p.Rows) > 1 || row.Size > maxEditedBytes {
		return nil
	}
	p.Edit = d.newEditForm(&row.record)
	if !submitted.Has("value") {
		return nil
	}
	before, key := row.line(), row.record.Key
	err := p.Edit.apply(submitted, &row.record)
	p.isEdited = row.line() != before
	row.hasNewKey = !bytes.Equal(key, row.record.Key)
	row.recordRow = d.rowOf(&search.Record{Record: row.record})
	p.Edit.Result = d.decodeForDisplay(serde.ValueOf(&row.record), shownOfValue, true).Text
	return err
}

// line returns the record for produce --json.
func (r *replayRow) line() string {
	return strings.TrimSpace(string(records.AppendJSON(nil, &r.record, 0, records.Decoded{}, records.Decoded{})))
}

// planReplay chooses the partitions, and completes the preview.
func (v *pageRequest) planReplay(p *replayPage, s selection) (*topicMetadata, error) {
	choice, err := replay.ParsePartitioner(p.Partitioner)
	if err != nil {
		return nil, inputError(err.Error())
	}
	if p.Target == "" {
		return nil, inputError("the records do not name one topic that they come from: enter a topic")
	}
	if len(p.Replayed()) == 0 {
		return nil, inputError("no selected record is known to be committed")
	}
	t, err := v.cluster.topic(p.Target)
	if err != nil {
		return nil, err
	}
	target := replay.Target{Topic: t.name, PartitionCount: int32(len(t.partitions)), Choice: choice, CountOf: func(name string) int32 {
		if other, err := v.cluster.topic(name); err == nil {
			return int32(len(other.partitions))
		}
		return 0
	}}
	target.Origins = config.SplitCSV(p.Origins)
	v.noteEncryption(p)
	isSameInCommand := p.applyHeaders(&target)
	digest := sha256.New()
	fmt.Fprintln(digest, p.Notes)
	for _, row := range p.Replayed() {
		if err := target.CheckOrigin(&row.record, p.Topic); err != nil {
			p.AsksOrigin = true
			return nil, inputError(fmt.Sprintf("offset %d of partition %d: %v; if it belongs there, enter its topic as Origin", row.Offset, row.Partition, err))
		}
		from := replay.Source{Topic: p.Topic, Partition: row.Partition, PartitionCount: int32(len(s.topic.partitions)), HasNewKey: row.hasNewKey}
		row.To, err = target.Place(&row.record, from)
		if err != nil {
			return nil, inputError(fmt.Sprintf("offset %d of partition %d: %v", row.Offset, row.Partition, err))
		}
		if row.To == replay.AnyPartition {
			row.To = choice.Partition(row.record.Key, target.PartitionCount)
		}
		if row.To == replay.AnyPartition {
			row.To = int32(row.Offset % int64(target.PartitionCount)) // the same in each preview
		}
		fmt.Fprintln(digest, t.name, row.To, p.KeepsTime, row.Partition, row.Offset, row.record.Timestamp.UnixMilli())
		for _, part := range partsOf(&row.record) {
			fmt.Fprintln(digest, len(part), part == nil)
			digest.Write(part)
		}
	}
	p.digest = [sha256.Size]byte(digest.Sum(nil))
	if isSameInCommand {
		p.Command = p.commandLine(s)
	}
	return t, nil
}

func (v *pageRequest) noteEncryption(p *replayPage) {
	marks := v.marksOf(p.Topic, p.Target)
	switch source, isKnown := marks[p.Topic]; {
	case p.Topic == p.Target || marks[p.Target].Encrypted:
	case source.Encrypted:
		p.losesEncryption = true
		p.Notes = append(p.Notes, p.Topic+" is encrypted, and "+p.Target+" is not known to be. Expect the records to be stored in clear.")
	case !isKnown:
		p.Notes = append(p.Notes, "The settings of "+p.Topic+" are not known. If it is encrypted, the records may be stored in clear.")
	}
}

// applyHeaders drops the counts of attempts, and notes what the headers do. It reports whether produce would drop the same.
func (p *replayPage) applyHeaders(target *replay.Target) (isSameInCommand bool) {
	var all []string
	isFromHeader, isSameInCommand := false, true
	for _, row := range p.Replayed() {
		returns, dropped := target.IsOriginOf(&row.record, p.Topic), replay.DropAttempts(&row.record)
		isFromHeader = isFromHeader || returns
		isSameInCommand = isSameInCommand && (returns || len(dropped) == 0)
		all = append(all, dropped...)
	}
	if isFromHeader {
		p.Notes = append(p.Notes, "The target "+p.Target+" comes from a header, which any producer of "+p.Topic+" can set. Check that the records belong there.")
	}
	if len(all) > 0 {
		slices.Sort(all)
		p.Notes = append(p.Notes, "The headers that count attempts are dropped: "+strings.Join(slices.Compact(all), ", ")+".")
	}
	return isSameInCommand
}

func (p *replayPage) commandLine(s selection) suggest.Line {
	words := suggest.Options{"--json"}
	if !p.KeepsTime {
		words = append(words, "--timestamp", "now")
	}
	if p.TakesUncommitted {
		words = append(words, "--uncommitted")
	}
	for _, origin := range config.SplitCSV(p.Origins) {
		words = append(words, "--origin", origin)
	}
	if p.losesEncryption {
		words = append(words, "--in-clear")
	}
	if p.isEdited {
		return suggest.Unlogged("barnabas produce %s %s %s -p %d", p.Target, p.Rows[0].line(), words, p.Rows[0].To)
	}
	if p.Partitioner != "" {
		words = append(words, "--partitioner", p.Partitioner)
	}
	return suggest.Join("|", s.commandLine(), suggest.Command("barnabas produce %s %s", p.Target, words))
}

// writeReplay stops at the first error, so that the records of a partition keep their order.
func (v *pageRequest) writeReplay(p *replayPage, target *topicMetadata) error {
	rest := slices.SortedStableFunc(slices.Values(p.Replayed()), func(a, b *replayRow) int { return cmp.Compare(a.To, b.To) })
	for len(rest) > 0 {
		var batch []protocol.Record
		size := 0
		for i, row := range rest {
			size += records.BatchBytes(&row.record)
			if i > 0 && (row.To != rest[0].To || size > replayBatchBytes) {
				break
			}
			r := protocol.Record{Offset: int64(i), Timestamp: time.Now().UnixMilli(), Key: row.record.Key, Value: row.record.Value}
			if p.KeepsTime {
				r.Timestamp = row.record.Timestamp.UnixMilli()
			}
			for _, h := range row.record.Headers {
				r.Headers = append(r.Headers, protocol.Header{Key: []byte(h.Key), Value: h.Value})
			}
			batch = append(batch, r)
		}
		if _, err := v.appendRecords(target, rest[0].To, batch...); err != nil {
			return err
		}
		for _, row := range rest[:len(batch)] {
			row.IsWritten = true
		}
		rest = rest[len(batch):]
	}
	return nil
}
