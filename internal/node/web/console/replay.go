package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/twmb/franz-go/pkg/kgo"
)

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
}

// Partitioners returns the choices of the form.
func (p *replayPage) Partitioners() []string { return replay.Partitioners() }

// Replayed returns the rows that are still to be written.
func (p *replayPage) Replayed() []*replayRow {
	return slices.DeleteFunc(slices.Clone(p.Rows), func(r *replayRow) bool { return r.IsLeftOut || r.IsWritten || r.MayBeWritten })
}

type replayRow struct {
	recordRow          // with the place of the original
	To           int32 // the partition in the target
	IsWritten    bool
	MayBeWritten bool // the form does not offer it again, because it could then be written twice
	IsLeftOut    bool // for the outcome of its transaction

	record    kgo.Record
	copied    *kgo.Record // in the plan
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
	end, err := v.beginRead()
	if err != nil {
		return err
	}
	defer end()
	s, err := v.readSelection()
	if err != nil {
		return err
	}
	p := &replayPage{Topic: s.topic.name, Target: v.trimmedFormValue("target"), Partitioner: v.trimmedFormValue("partitioner"),
		KeepsTime: v.trimmedFormValue("keep-time") != "", TakesUncommitted: v.trimmedFormValue("uncommitted") != "", Origins: v.trimmedFormValue("origin")}
	from := v.newReader(s.topic, search.Query{})
	if err := p.readRows(s, from); err != nil {
		return err
	}
	p.Rows = replay.OldestFirst(p.Rows, func(r *replayRow) (int32, time.Time) { return r.Partition, r.Time })
	p.Target = cmp.Or(p.Target, p.commonOrigin())
	var plan *ops.WritePlan
	if err = p.edit(&from.decoder, v.r.PostForm); err == nil {
		plan, err = v.planReplay(p, s)
	}
	if err == nil && isConfirmed {
		count := len(p.Replayed())
		if err = v.confirmReplay(p, s, plan); err == nil && !p.IsOutdated {
			return v.succeed("Replayed "+ops.FormatCount(count, "record")+".", "/topics/"+p.Target+"/records")
		}
	}
	switch {
	case err == nil:
		p.Plan = v.h.previews.add(v.who.Principal, p.digest(plan))
	case slices.ContainsFunc(p.Rows, func(r *replayRow) bool { return r.MayBeWritten }):
		p.Command = suggest.Line{}
		p.Failure = v.describeUnknownOutcome(err, "Some records may have been written: look at the topic before you replay them, or later ones.")
	default:
		p.Command, p.Failure = suggest.Line{}, v.toDisplayedError(writeError(err, p.Target))
	}
	if s.untested > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("Records that the search could not decode or test are missing here: %d.", s.untested))
	}
	return v.showPage("replay", p.Topic+": replay", "topics", p)
}

// digest identifies what the preview shows.
func (p *replayPage) digest(plan *ops.WritePlan) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendln(nil, p.Notes, plan.Fingerprint()))
}

// confirmReplay writes the records, or sets p.IsOutdated.
func (v *pageRequest) confirmReplay(p *replayPage, s selection, plan *ops.WritePlan) error {
	seen, isOpen := v.h.previews.take(v.who.Principal, v.r.PostFormValue("plan"))
	if !isOpen {
		return inputError("this preview was confirmed already, or has expired: look at the records of " + p.Target + " before you replay again")
	}
	p.IsOutdated = seen != p.digest(plan)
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
	return v.who.Administer("Topic:"+p.Target, what, func() error {
		results, err := plan.Execute(v.ctx, v.newOpsClient(), ops.Confirmed)
		outcomes := map[*kgo.Record]ops.Outcome{}
		for i, r := range results {
			outcomes[plan.Records[i]] = r.Outcome
		}
		for _, row := range p.Rows {
			row.IsWritten, row.MayBeWritten = outcomes[row.copied] == ops.Done, outcomes[row.copied] == ops.Unknown
		}
		return err
	})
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

// commonOrigin returns the topic in which all records have failed, or "".
func (p *replayPage) commonOrigin() (topic string) {
	for i, row := range p.Rows {
		origin, _ := replay.Origin(&row.record, p.Topic)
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
func (v *pageRequest) planReplay(p *replayPage, s selection) (*ops.WritePlan, error) {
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
	var copies []*kgo.Record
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
		row.copied = &kgo.Record{Partition: row.To, Key: row.record.Key, Value: row.record.Value, Headers: row.record.Headers}
		if p.KeepsTime {
			row.copied.Timestamp = row.record.Timestamp
		}
		copies = append(copies, row.copied)
	}
	if isSameInCommand {
		p.Command = p.commandLine(s)
	}
	return ops.PlanWrite(v.ctx, v.newOpsClient(), t.name, copies)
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
