package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/protocol"
)

// position is what a search has still to cover. The link to the next page carries it, so the node keeps nothing between pages.
type position struct {
	ranges  []records.Range
	offline []records.Range // the partitions whose offsets are unknown; their ranges have no end
	next    int             // the first partition that is not opened yet
}

// findPosition reads the position from the URL, and opens further partitions as far as there is room.
func (v *pageRequest) findPosition(p *recordsPage) (at position, err error) {
	rest, err := p.parseRanges(v.trimmedFormValue("rest"))
	if err != nil {
		return at, err
	}
	number := func(name string) int64 {
		n, _ := parseOffset(v.trimmedFormValue(name))
		return n
	}
	p.Counts = search.Counts{Searched: number("searched"), Untested: number("untested"), Deleted: number("deleted")}
	p.Counts.Fields.Sought, _ = strconv.ParseUint(v.trimmedFormValue("sought"), 10, 64)
	p.Counts.Fields.Found, _ = strconv.ParseUint(v.trimmedFormValue("found"), 10, 64)
	p.HasGaps = v.trimmedFormValue("gaps") != ""
	var unopened []int32
	for _, r := range rest {
		if r.End == search.NoEnd {
			unopened = append(unopened, r.Partition)
		} else {
			at.ranges = append(at.ranges, r)
		}
	}
	end := len(p.topic.partitions)
	if p.Partition != "" {
		end = int(number("partition")) + 1
	}
	at.next = int(min(max(number("next"), number("partition")), int64(end)))
	for ; at.next < end; at.next++ {
		unopened = append(unopened, int32(at.next))
	}
	opened, err := v.openPartitions(p, unopened)
	for i, r := range opened {
		isFull := len(at.ranges)+len(at.offline) == partitionsRead
		switch {
		case r.Start >= r.End && (isFull || !p.Live()):
		case isFull:
			at.next, p.Unopened = int(r.Partition), len(opened)-i
			return at, nil
		case r.End == search.NoEnd:
			at.offline = append(at.offline, r)
			p.addNote(fmt.Sprintf("partition %d cannot be read: it has no leader, or its leader does not respond", r.Partition))
		default:
			at.ranges = append(at.ranges, r)
		}
	}
	return at, err
}

func (p *recordsPage) parseRanges(text string) ([]records.Range, error) {
	if text == "" {
		return nil, nil
	}
	ranges, err := search.ParseRanges(text)
	if err != nil || len(ranges) > partitionsRead || slices.ContainsFunc(ranges, func(r records.Range) bool { return r.Topic != p.Topic }) {
		return nil, inputError("the link is damaged: search again")
	}
	return ranges, nil
}

// openPartitions returns the range that the form selects in each partition, or one without an end if that is unknown.
func (v *pageRequest) openPartitions(p *recordsPage, partitions []int32) (ranges []records.Range, _ error) {
	slices.Sort(partitions)
	var names []protocol.TopicPartition
	for _, n := range slices.Compact(partitions) {
		names = append(names, protocol.TopicPartition{Topic: p.Topic, Partition: n})
	}
	from := int64(ops.EarliestOffset)
	if p.From == "time" {
		from = max(p.since.UnixMilli(), 0)
	}
	client := v.newOpsClient(p.topic)
	ends := ops.ListOffsets(v.ctx, client, names, ops.LatestOffset)
	starts := ops.ListOffsets(v.ctx, client, names, from)
	for _, name := range names {
		r := records.Range{Topic: p.Topic, Partition: name.Partition, Start: starts[name].Offset, End: min(ends[name].Offset, p.untilOffset)}
		switch err := cmp.Or(starts[name].Err, ends[name].Err); {
		case errors.Is(err, kerr.TopicAuthorizationFailed):
			return nil, &deniedError{acl.Describe, acl.Topic(p.Topic)}
		case err != nil:
			r.Start, r.End = 0, search.NoEnd
		case r.Start < 0: // all records are older
			r.Start = r.End
		case p.From == "offset":
			if p.offset > r.Start {
				r.Start, p.Back = p.offset, p.Link("from", "before")
			}
		case p.From == "before" && p.offset < r.End:
			r.End, p.Back = p.offset, p.Link("from", "offset")
		}
		ranges = append(ranges, r)
	}
	return ranges, nil
}

func (p *recordsPage) addNote(text string) {
	const maxNotes = 5
	if len(p.Notes) == maxNotes {
		text = "more partitions have problems"
	}
	if len(p.Notes) <= maxNotes {
		p.Notes = append(p.Notes, toSentence(text))
	}
}

// findRows fills the page with the first matches of ranges.
func (v *pageRequest) findRows(p *recordsPage, ranges []records.Range, backward bool) (search.Page[recordRow], error) {
	readers := make([]search.Reader[recordRow], pageReaders)
	for i := range readers {
		r := v.newReader(p.topic, p.query)
		readers[i] = search.Reader[recordRow]{Scanner: &r.Scanner, Read: r.read, RowOf: r.rowOf}
	}
	deadline := time.Now().Add(searchTime)
	if !p.Searches() {
		deadline = time.Now().Add(pageTimeout / 2) // one window of each partition is enough, and the order needs them all
	}
	found := search.FindPage(ranges, readers, search.PageOptions{Limit: p.Limit, Backward: backward, IsLate: func() bool { return time.Now().After(deadline) }})
	for _, err := range found.Errors {
		if isDenied(err) {
			return found, err
		}
		p.addNote(err.Error())
	}
	p.Rows = found.Rows
	p.Counts.Add(found.Counts)
	p.HasGaps = p.HasGaps || p.Counts.Untested > 0 || p.Counts.Deleted > 0
	return found, nil
}

// searchPage fills the page, and makes the link to the next one.
func (v *pageRequest) searchPage(p *recordsPage, at position) error {
	found, err := v.findRows(p, at.ranges, p.Backward())
	p.Left = search.CountOffsets(found.Rest)
	rest := append(found.Rest, at.offline...)
	if p.Live() && p.Partition == "" && len(p.topic.partitions) > partitionsRead {
		p.addNote(fmt.Sprintf("this page follows only the first %d partitions: choose a partition, or use the command below", partitionsRead))
	}
	if len(rest) == 0 && p.Unopened == 0 {
		return err
	}
	next := []string{"rest", search.FormatRanges(rest), "next", strconv.Itoa(at.next)}
	if len(p.Rows) < p.Limit { // after a full page, some records are searched again and would count twice
		next = append(next, "searched", fmt.Sprint(p.Counts.Searched), "untested", fmt.Sprint(p.Counts.Untested), "deleted", fmt.Sprint(p.Counts.Deleted))
	}
	if p.HasGaps {
		next = append(next, "gaps", "yes")
	}
	if p.query.Condition != nil {
		next = append(next, "sought", fmt.Sprint(p.Counts.Fields.Sought), "found", fmt.Sprint(p.Counts.Fields.Found))
	}
	if p.Live() {
		next = append(next, "from", "newest")
	}
	if p.From == "time" { // a relative time must not move
		next = append(next, "at", p.since.Format(time.RFC3339Nano))
	}
	if !p.query.Until.IsZero() {
		next = append(next, "until", p.query.Until.Format(time.RFC3339Nano))
	}
	p.Next = p.Link(next...)
	hasAdvanced := p.Left < search.CountOffsets(at.ranges)
	p.Continues = hasAdvanced && len(p.Rows) < p.Limit && !p.Live()
	return err
}

// unseen returns the ranges of the future records of all partitions. Those in behind begin earlier.
func (at position) unseen(behind []records.Range) string {
	all := slices.Concat(at.ranges, at.offline)
	for i, r := range all {
		if j := slices.IndexFunc(behind, func(b records.Range) bool { return b.Partition == r.Partition }); j >= 0 {
			all[i].Start = behind[j].Start
		} else if r.End != search.NoEnd {
			all[i].Start = r.End
		}
		all[i].End = search.NoEnd
	}
	return search.FormatRanges(all)
}

// searchUnseen fills a live page with the oldest matches that the browser does not have. The browser adds them to its own.
func (v *pageRequest) searchUnseen(p *recordsPage, at position, shown string) error {
	unseen, err := p.parseRanges(shown)
	if err != nil {
		return err
	}
	var readable, waiting []records.Range
	for _, r := range unseen {
		if i := slices.IndexFunc(at.ranges, func(now records.Range) bool { return now.Partition == r.Partition }); i >= 0 {
			r.End = at.ranges[i].End
			readable = append(readable, r)
		} else {
			waiting = append(waiting, r)
		}
	}
	found, err := v.findRows(p, readable, false)
	slices.Reverse(p.Rows)
	p.Shown, p.Left = at.unseen(append(waiting, found.Rest...)), search.CountOffsets(found.Rest)
	p.Continues = p.Left > 0 && len(found.Errors) == 0
	return err
}
