package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/internal/client/search/condition"
)

const (
	defaultRecords = 50
	maxRecords     = 500
	// partitionsRead is how many partitions a search has open at a time. Their ranges have to fit into a URL.
	partitionsRead = 128
	pageReaders    = 2
	// searchTime is the time after which a page shows what it has found, with a link that continues.
	searchTime = 2 * time.Second
)

// recordsPage is the data for a page that lists records of a topic.
type recordsPage struct {
	Topic     string
	Head      topicHead
	Partition string // the partition to show; empty for all partitions
	From      string // where to start reading: "newest", "live", "oldest", "offset", "before" or "time"
	At        string // the offset or the time that From refers to
	Until     string // an offset or a time; may be empty
	Find      string
	Key       string // show only records with this key; empty matches any key
	Where     string // see package condition
	Limit     int

	Rows      []recordRow
	Counts    search.Counts // of this page and those before it
	Left      int64         // offsets that are not searched yet, in the open partitions
	Unopened  int           // partitions
	Next      string        // link to the page that continues; empty at the end
	Back      string        // link to the records on the other side of an offset
	Continues bool          // the page has ended for its time, so the browser loads Next by itself
	Shown     string        // the ranges that a live page has not seen
	Notes     []string
	Failure   *displayedError // of the form
	HasGaps   bool            // this page or an earlier one has left out records that may match
	Download  suggest.Line    // the command line that saves the records
	Command   suggest.Line

	topic               *topicMetadata
	query               search.Query
	offset, untilOffset int64
	since               time.Time
}

// Live reports whether the browser keeps loading new records.
func (p *recordsPage) Live() bool { return p.From == "live" }

// Backward reports whether the newest records come first.
func (p *recordsPage) Backward() bool { return p.From == "newest" || p.From == "before" || p.Live() }

// Searches reports whether the page leaves out records that do not match.
func (p *recordsPage) Searches() bool { return p.query.Filters() }

// Searched returns the number of searched records for the template function "plural".
func (p *recordsPage) Searched() int { return int(p.Counts.Searched) }

// MissingFields returns the fields of the filter that no searched record had.
func (p *recordsPage) MissingFields() []string { return p.query.Condition.Missing(p.Counts.Fields) }

// Link returns the query of the same search, with further or other parameters.
func (p *recordsPage) Link(pairs ...string) string {
	return "?" + queryOf(append([]string{"partition", p.Partition, "from", p.From, "at", p.At, "until", p.Until,
		"key", p.Key, "find", p.Find, "where", p.Where, "limit", strconv.Itoa(p.Limit)}, pairs...)...)
}

// End says how Until was understood, because a number can be an offset or a time.
func (p *recordsPage) End() string {
	switch {
	case p.untilOffset != search.NoEnd:
		return "offset " + numberText(p.untilOffset)
	case !p.query.Until.IsZero():
		return p.query.Until.UTC().Format("2006-01-02 15:04:05.999 UTC")
	}
	return ""
}

// readSearchForm returns a page with the fields of the form, also with an error.
func (v *pageRequest) readSearchForm(form url.Values) (p *recordsPage, err error) {
	field := func(name string) string { return strings.TrimSpace(form.Get(name)) }
	p = &recordsPage{Topic: v.r.PathValue("topic"), Partition: field("partition"), From: cmp.Or(field("from"), "newest"), At: field("at"),
		Until: field("until"), Find: form.Get("find"), Key: form.Get("key"), Where: field("where"), Limit: defaultRecords, untilOffset: search.NoEnd}
	if n, err := strconv.Atoi(field("limit")); err == nil {
		p.Limit = min(max(n, 1), maxRecords)
	}
	if p.topic, err = v.cluster.topic(p.Topic); err != nil {
		return p, err
	}
	if n, err := strconv.ParseUint(p.Partition, 10, 31); p.Partition != "" && (err != nil || int(n) >= len(p.topic.partitions)) {
		return p, inputError(fmt.Sprintf("topic %s has no partition %s", p.Topic, p.Partition))
	}
	p.query.Text = []byte(p.Find)
	if p.Key != "" {
		p.query.Key = []byte(p.Key)
	}
	if p.Where != "" {
		if p.query.Condition, err = condition.Parse(p.Where); err != nil {
			return p, inputError("cannot use the filter: " + err.Error())
		}
	}
	return p, p.parseBounds()
}

func (p *recordsPage) parseBounds() (err error) {
	switch p.From {
	case "newest", "live", "oldest":
		if p.At != "" {
			err = inputError(fmt.Sprintf("%q has no effect with this start: choose “From offset” or “From time”, or clear that field", p.At))
		}
	case "offset", "before":
		p.offset, err = parseOffset(p.At)
	case "time":
		p.since, err = parseTime(p.At)
	default:
		err = inputError("the start position must be the newest record, the oldest record, an offset or a time")
	}
	if err != nil || p.Until == "" {
		return err
	}
	if offset, err := parseOffset(p.Until); err == nil && offset < minEpochMillis {
		p.untilOffset = offset
		return nil
	}
	p.query.Since = p.since
	p.query.Until, err = parseTime(p.Until)
	return err
}

func parseOffset(text string) (int64, error) {
	offset, err := strconv.ParseUint(text, 10, 62)
	if err != nil {
		return 0, inputError(fmt.Sprintf("%q is not a valid offset", text))
	}
	return int64(offset), nil
}

// minEpochMillis is September 2001. In a form, a smaller number is an offset, a date without dashes, or seconds since 1970.
const minEpochMillis = 1_000_000_000_000

// parseTime reads a time as the command line does, but in UTC unless it has a zone.
func parseTime(s string) (time.Time, error) {
	if n, err := parseOffset(s); err == nil && n < minEpochMillis {
		return time.Time{}, inputError(fmt.Sprintf("%q is not a time: write 2026-01-31 15:04, -1h, or milliseconds since 1970 with 13 digits", s))
	}
	t, err := ops.ParseMoment(s, time.Now().UTC())
	if err != nil {
		return t, inputError(err.Error())
	}
	return t, nil
}

// timeArgument converts a time from a form for use on a command line. It adds the zone, because the command would treat a
// time without one as local time.
func timeArgument(s string) string {
	if t, err := parseTime(s); err == nil && !strings.HasPrefix(s, "-") {
		return t.UTC().Format(time.RFC3339Nano)
	}
	return s
}

func (v *pageRequest) showRecords() error {
	p, err := v.readSearchForm(v.r.URL.Query())
	if _, isInput := errors.AsType[inputError](err); isInput {
		p.Failure, p.Head = v.toDisplayedError(err), topicHead{Name: p.Topic, Tab: "records"}
		v.h.render(v.w, v.r, http.StatusBadRequest, "records", p.Topic+": records", "topics", p)
		return nil
	}
	if err != nil {
		return err
	}
	end, err := v.beginRead()
	if err != nil {
		return err
	}
	defer end()
	at, err := v.findPosition(p)
	if err != nil {
		return err
	}
	shown := v.trimmedFormValue("shown")
	if p.Live() {
		p.Shown = at.unseen(nil)
	}
	if p.Live() && shown == p.Shown && shown != "" && len(p.Notes) == 0 {
		v.w.WriteHeader(http.StatusNoContent) // the browser already shows the newest records, so skip the read
		return nil
	}
	p.Head = v.newTopicHead(p.topic, "records")
	if p.Live() && p.Searches() && shown != "" {
		err = v.searchUnseen(p, at, shown)
	} else {
		err = v.searchPage(p, at)
	}
	if err != nil {
		return err
	}
	flags := p.commandFlags()
	p.Command = suggest.Unlogged("barnabas consume %s %s", p.Topic, flags)
	p.Download = suggest.Unlogged("barnabas consume %s %s -o json > records.jsonl", p.Topic, flags)
	return v.showPage("records", p.Topic+": records", "topics", p)
}

// commandFlags returns the flags with which consume does the same search, or prints approximately the same records.
func (p *recordsPage) commandFlags() suggest.Options {
	var words []string
	for _, flag := range [][2]string{{"-p", p.Partition}, {"--key", p.Key}, {"--contains", p.Find}, {"--filter", p.Where}} {
		if flag[1] != "" {
			words = append(words, flag[:]...)
		}
	}
	untilOffset := p.untilOffset
	switch {
	case p.From == "offset":
		words = append(words, "--offset", p.At)
	case p.From == "time":
		words = append(words, "--since", timeArgument(p.At))
	case p.From == "before" && p.Partition != "" && !p.Searches() && len(p.Rows) > 0:
		words = append(words, "--offset", fmt.Sprint(p.Rows[len(p.Rows)-1].Offset), "-n", strconv.Itoa(len(p.Rows)))
	case p.From == "before":
		untilOffset = min(untilOffset, p.offset)
	case p.From == "oldest" || p.Searches() || p.Until != "":
		words = append(words, "--from-beginning")
	default:
		words = append(words, "--tail", strconv.Itoa(p.Limit))
	}
	if untilOffset != search.NoEnd {
		words = append(words, "--until-offset", fmt.Sprint(untilOffset))
	}
	if !p.query.Until.IsZero() {
		words = append(words, "--until", timeArgument(p.Until))
	}
	if !p.Live() {
		words = append(words, "--exit")
	}
	return words
}
