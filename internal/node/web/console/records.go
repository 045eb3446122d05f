package console

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// MaxResponseBytes is the largest broker response that the console reads. A larger batch of records is not shown.
	MaxResponseBytes = 8 << 20

	fetchBytes        = 1 << 20   // maximum size of one fetch from a partition
	pageBytes         = 64 << 20  // read budget of one page; counts both fetched batches and their records
	decompressedBytes = 32 << 20  // limit on the decompressed records of one batch
	headerBytes       = 256 << 10 // a record's headers are shown and searched only up to this total size

	defaultRecords = 50
	maxRecords     = 500
	partitionsRead = 64 // maximum number of partitions read for one page

	searchedAtFirst = 2000 // records searched in the first round, before going further back
	maxFurther      = 4    // maximum number of extra rounds that go further back

	shownInList  = 512       // bytes of a key or a value shown in the record list
	shownOfKey   = 32 << 10  // bytes of the key shown on a record's detail page
	shownOfValue = 256 << 10 // bytes of the value shown on a record's detail page
	shownOfEach  = 1 << 10   // bytes shown of each header name and header value
)

// readersOf limits the record pages that one user can load concurrently; the constant readers is the limit for all users
// together. Each such page may need tens of megabytes.
const (
	readersOf = 2
	readers   = 6
)

// activeReads counts the record pages that are being loaded and the records that are being encoded, in total and per user.
type activeReads struct {
	mu  sync.Mutex
	all int
	of  map[auth.Principal]int
}

var errBusy = inputError("too many record pages are loading at the moment: reload this page")

func (r *activeReads) begin(who auth.Principal) (end func(), err error) {
	who = who.WithoutGroups()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all >= readers || r.of[who] >= readersOf {
		return nil, errBusy
	}
	if r.of == nil {
		r.of = map[auth.Principal]int{}
	}
	r.all++
	r.of[who]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.all--
		r.of[who]--
		if r.of[who] == 0 {
			delete(r.of, who)
		}
	}, nil
}

// recordRow is one record.
type recordRow struct {
	Partition int32
	Offset    int64
	Time      time.Time
	Key       displayedData
	Value     displayedData
	Headers   []headerRow
	Size      int

	HeadersLeftOut  int  // number of further headers that are not in Headers
	HeadersTooLarge bool // the headers exceed headerBytes, so none is shown
}

// Size64 returns the size as an int64, which the template function "bytes" requires.
func (r *recordRow) Size64() int64 { return int64(r.Size) }

type headerRow struct {
	Name  string
	Value displayedData
}

// recordsPage is the data for a page that lists records of a topic.
type recordsPage struct {
	Topic      string
	IsMirror   bool // the topic takes no writes
	Partitions int
	Partition  string // the partition to show; empty for all partitions
	From       string // where to start reading: "newest", "oldest", "offset", "before" or "time"
	At         string // the offset or the time that From refers to
	Find       string
	Key        string // show only records with this key; empty matches any key
	Where      string // a condition on a field of the value; see parseFieldFilter
	KeyIn      int32  // the partition that Kafka's clients choose for Key
	Live       bool   // the browser keeps reloading the newest records
	Ends       string // digest of the partitions' start and end offsets, to detect changes
	Limit      int
	Rows       []recordRow
	Searched   int
	Older      string // offset for the page with older records of the partition; empty: there is none
	Newer      string
	Notes      []string
	Command    string

	field *fieldFilter // Where, parsed
}

// offsetRange is the range of a partition that is read: the offsets in [first, last).
type offsetRange struct {
	partition   int32
	leader      int32
	start, end  int64 // the partition's start and end offsets
	first, last int64
	until       int64 // the initial value of the field last; reading backward lowers that field
	oldestMs    int64 // the lowest timestamp that was read
	unread      int64 // the offset at which the page's read budget ran out; -1 if it did not
}

func (v *pageRequest) showRecords() error {
	p := &recordsPage{Topic: v.r.PathValue("topic"), Partition: v.trimmedFormValue("partition"),
		From: cmp.Or(v.trimmedFormValue("from"), "newest"), At: v.trimmedFormValue("at"), Find: v.r.FormValue("find"),
		Key: v.r.FormValue("key"), Where: v.trimmedFormValue("where"), Limit: defaultRecords}
	if p.Live = p.From == "live"; p.Live {
		p.From = "newest"
	}
	if n, err := strconv.Atoi(v.trimmedFormValue("limit")); err == nil {
		p.Limit = min(max(n, 1), maxRecords)
	}
	var err error
	if p.field, err = parseFieldFilter(p.Where); err != nil {
		return err
	}
	end, err := v.h.reads.begin(v.who.Principal)
	if err != nil {
		return err
	}
	defer end()
	parts, err := v.offsetRanges(p)
	if err != nil {
		return err
	}
	if p.Ends = offsetRangesDigest(parts); p.Live && v.trimmedFormValue("shown") == p.Ends && len(p.Notes) == 0 {
		v.w.WriteHeader(http.StatusNoContent) // the browser already shows the newest records, so skip the read
		return nil
	}
	if err := v.readPageRecords(p, parts); err != nil {
		return err
	}
	p.Command, p.IsMirror = p.commandLine(), v.marksOf(p.Topic)[p.Topic].Mirrored
	return v.showPage("records", p.Topic+": records", "topics", p)
}

func offsetRangesDigest(all []offsetRange) string {
	digest := fnv.New64a()
	for _, s := range all {
		fmt.Fprintln(digest, s.partition, s.start, s.end)
	}
	return strconv.FormatUint(digest.Sum64(), 36)
}

// Searches reports whether the page leaves out records that do not match.
func (p *recordsPage) Searches() bool { return p.Find != "" || p.Key != "" || p.Where != "" }

// commandLine returns the command line that prints approximately the same records.
func (p *recordsPage) commandLine() string {
	var words []string
	if p.Partition != "" {
		words = append(words, "-p", p.Partition)
	}
	switch p.From {
	case "offset":
		words = append(words, "--offset", p.At)
	case "before":
		if len(p.Rows) == 0 {
			return ""
		}
		first := slices.MinFunc(p.Rows, func(a, b recordRow) int { return cmp.Compare(a.Offset, b.Offset) })
		words = append(words, "--offset", fmt.Sprint(first.Offset))
		if p.Partition != "" && !p.Searches() {
			words = append(words, "-n", strconv.Itoa(len(p.Rows)))
		}
	case "time":
		words = append(words, "--since", timeArgument(p.At))
	case "oldest":
		words = append(words, "--from-beginning")
	default:
		words = append(words, "--tail", strconv.Itoa(p.Limit))
	}
	if p.Key != "" {
		words = append(words, "--keys")
	}
	if !p.Live {
		words = append(words, "--exit")
	}
	return commandLineWithArg("consume", p.Topic, words...)
}

// offsetRanges returns the offset range to read in each of the partitions that the page covers.
func (v *pageRequest) offsetRanges(p *recordsPage) (all []offsetRange, err error) {
	t, err := v.cluster.topic(p.Topic)
	if err != nil {
		return nil, err
	}
	p.Partitions = len(t.partitions)
	only := int64(-1)
	if p.Partition != "" {
		if only, err = strconv.ParseInt(p.Partition, 10, 32); err != nil || only < 0 || only >= int64(len(t.partitions)) {
			return nil, inputError(fmt.Sprintf("topic %s has no partition %s", p.Topic, p.Partition))
		}
	}
	wanted := func(_ string, partition int32) bool { return only < 0 || int64(partition) == only }
	asked := map[string]*topicMetadata{p.Topic: t}
	starts, err1 := v.offsets(asked, wanted, atStart)
	ends, err2 := v.offsets(asked, wanted, atEnd)
	if err := errors.Join(err1, err2); err != nil {
		if isDenied(err) || len(ends) == 0 {
			return nil, err
		}
		p.Notes = append(p.Notes, toSentence(err.Error()))
	}
	var at map[protocol.TopicPartition]int64
	offset := int64(0)
	switch p.From {
	case "newest", "oldest":
	case "offset", "before":
		if offset, err = strconv.ParseInt(p.At, 10, 64); err != nil || offset < 0 {
			return nil, inputError(fmt.Sprintf("%q is not a valid offset", p.At))
		}
	case "time":
		when, err := parseTime(p.At)
		if err != nil {
			return nil, err
		}
		if at, err = v.offsets(asked, wanted, max(when.UnixMilli(), 0)); err != nil {
			return nil, err
		}
	default:
		return nil, inputError("the start position must be the newest record, the oldest record, an offset or a time")
	}
	for _, part := range t.partitions {
		key := protocol.TopicPartition{Topic: p.Topic, Partition: part.Partition}
		start, known := starts[key]
		end, ended := ends[key]
		if !wanted(p.Topic, part.Partition) {
			continue
		}
		if !known || !ended {
			p.Notes = append(p.Notes, fmt.Sprintf("Partition %d cannot be read: it has no leader, or its leader does not respond.", part.Partition))
			continue
		}
		s := offsetRange{partition: part.Partition, leader: part.Leader, start: start, end: end,
			first: start, last: end, until: end, oldestMs: math.MaxInt64, unread: -1}
		switch p.From {
		case "offset":
			s.first = min(max(offset, start), end)
		case "before":
			s.last = min(max(offset, start), end)
		case "time":
			first, some := at[key]
			s.first = first
			if !some {
				s.first = end
			}
		}
		s.until = s.last
		if start < end {
			all = append(all, s)
		}
	}
	// Read the key's default partition first. The others are read too, because a producer may choose any partition.
	if p.Key != "" {
		p.KeyIn = partitionForKey([]byte(p.Key), p.Partitions)
		if i := slices.IndexFunc(all, func(s offsetRange) bool { return s.partition == p.KeyIn }); i > 0 {
			all[0], all[i] = all[i], all[0]
		}
	}
	if len(all) > partitionsRead {
		p.Notes = append(p.Notes, fmt.Sprintf("Only the first %d non-empty partitions are shown. Choose a partition to see others.", partitionsRead))
		all = all[:partitionsRead]
	}
	if len(p.Notes) > 5 {
		p.Notes = append(p.Notes[:5], "More partitions have problems.")
	}
	return all, nil
}

// parseTime parses an absolute time, which is in UTC unless it has a zone, or a negative duration such as -1h, which is
// relative to the current time.
func parseTime(s string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.Parse(layout, s); err == nil {
			return t, nil
		}
	}
	if d, err := time.ParseDuration(s); err == nil && d < 0 {
		return time.Now().Add(d), nil
	}
	return time.Time{}, inputError(fmt.Sprintf("%q is not a valid time: use 2026-01-31 15:04 (UTC), or -1h", s))
}

// timeArgument converts a time from a form for use on a command line. It adds the zone, because the command would treat a
// time without one as local time.
func timeArgument(s string) string {
	if t, err := parseTime(s); err == nil && !strings.HasPrefix(s, "-") {
		return t.UTC().Format(time.RFC3339Nano)
	}
	return s
}

// readPageRecords reads the records for a page. To show the newest records, it starts a little before the end of each partition
// and moves further back until it has found enough. One step may not be enough, because offsets can have gaps and a search
// skips records that do not match.
func (v *pageRequest) readPageRecords(p *recordsPage, all []offsetRange) error {
	backward := p.From == "newest" || p.From == "before"
	order := func(a, b recordRow) int {
		c := cmp.Or(a.Time.Compare(b.Time), int(a.Partition)-int(b.Partition), cmp.Compare(a.Offset, b.Offset))
		if p.Partition != "" {
			c = cmp.Compare(a.Offset, b.Offset)
		}
		if backward {
			return -c
		}
		return c
	}
	back := int64(p.Limit)
	if p.Searches() {
		back = searchedAtFirst
	}
	budget, decode := pageBytes, &decoder{visit: v}
	var rows []recordRow
	// hasMore reports whether older records of a partition may belong on the page. That can be true even if the page is
	// full, because other partitions may have filled it with records that are older still.
	hasMore := func(s offsetRange) bool {
		return s.last > s.start && (len(rows) < p.Limit || (p.Partition == "" && s.oldestMs > rows[len(rows)-1].Time.UnixMilli()))
	}
	for round := 0; ; round++ {
		for i := range all {
			s := &all[i]
			if round > 0 && !hasMore(*s) {
				continue
			}
			from, to := s.first, s.last
			if backward {
				from = max(s.start, s.last-back)
				to = s.last
			}
			read := reader{pageRequest: v, topic: p.Topic, slice: s, find: []byte(p.Find), key: []byte(p.Key),
				field: p.field, decoder: decode, limit: p.Limit, last: backward, budget: &budget}
			if err := read.run(from, to); err != nil {
				if isDenied(err) {
					return err
				}
				p.Notes = append(p.Notes, toSentence(fmt.Sprintf("partition %d: %v", s.partition, err)))
				s.oldestMs = math.MinInt64
			}
			if budget <= 0 && read.next < to {
				s.unread = read.next
			}
			p.Searched += int(read.seen)
			rows = append(rows, read.rows...)
			if backward {
				s.last = from // the next round reads the range that ends here
			}
			slices.SortFunc(rows, order)
			rows = rows[:min(len(rows), p.Limit)]
		}
		more := backward && slices.ContainsFunc(all, hasMore)
		if !more || round == maxFurther || (p.Live && p.Searches()) || budget <= 0 {
			if more && (p.Searches() || p.Partition == "") {
				p.Notes = append(p.Notes, "Older records have not been searched.")
			}
			break
		}
		back *= 8
	}
	if budget <= 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("The search ended after %s of records.", sizeText(pageBytes)))
		if backward && slices.ContainsFunc(all, func(s offsetRange) bool { return s.unread >= 0 }) {
			p.Notes = append(p.Notes, "Records that are newer than those on this page may be missing.")
		}
	}
	if decode.spent {
		p.Notes = append(p.Notes, toSentence(errSpent.Error()+": some records were shown and searched as bytes"))
	}
	if p.field != nil && p.field.skipped > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("Values that are not JSON, cannot be decoded or have more than %s were not tested: %s.",
			sizeText(decodedInList), numberText(p.field.skipped)))
	}
	p.Rows = rows
	if len(all) == 1 && p.Partition != "" && !p.Live {
		p.setPagingLinks(&all[0], backward)
	}
	return nil
}

// setPagingLinks sets the offsets for the links to older and newer records, on a page that shows a single partition.
func (p *recordsPage) setPagingLinks(s *offsetRange, backward bool) {
	low, high := s.first, s.first
	if backward {
		low, high = s.last, s.until
	}
	if len(p.Rows) > 0 {
		low, high = p.Rows[0].Offset, p.Rows[len(p.Rows)-1].Offset
		if low > high {
			low, high = high, low
		}
		high++
		if backward && len(p.Rows) < p.Limit {
			low = min(low, s.last)
		}
	}
	if s.unread >= 0 && len(p.Rows) < p.Limit {
		high = s.unread
	}
	if low > s.start {
		p.Older = strconv.FormatInt(low, 10)
	}
	if high < s.end {
		p.Newer = strconv.FormatInt(high, 10)
	}
}

// recordPage is the data for the detail page of one record.
type recordPage struct {
	Topic string
	recordRow
	Command string
}

// NextOffset returns the offset after that of the record.
func (p *recordPage) NextOffset() int64 { return p.Offset + 1 }

func (v *pageRequest) serveRecord() error {
	p := &recordPage{Topic: v.r.PathValue("topic")}
	err := v.readRecord(func(partition int32, r *protocol.Record) {
		p.recordRow = (&decoder{visit: v}).detailRow(partition, r)
	})
	if err != nil {
		return err
	}
	p.Command = commandLineWithArg("consume", p.Topic, "-p", fmt.Sprint(p.Partition), "--offset", fmt.Sprint(p.Offset), "-n", "1")
	return v.showPage("record", fmt.Sprintf("%s-%d @ %d", p.Topic, p.Partition, p.Offset), "topics", p)
}

// downloadRecordValue sends the value of a record as it is.
func (v *pageRequest) downloadRecordValue() error {
	var value []byte
	name := ""
	err := v.readRecord(func(partition int32, r *protocol.Record) {
		value, name = bytes.Clone(r.Value), fmt.Sprintf("%s-%d-%d.bin", v.r.PathValue("topic"), partition, r.Offset)
	})
	if err != nil {
		return err
	}
	v.w.Header().Set("Content-Type", "application/octet-stream")
	v.w.Header().Set("Content-Disposition", "attachment; filename="+strconv.Quote(name)) // names of topics have only letters, digits and ._-
	v.w.Header().Set("Content-Length", strconv.Itoa(len(value)))
	v.w.WriteHeader(http.StatusOK)
	v.w.Write(value)
	return nil
}

// readRecord calls f with the record that the URL names.
func (v *pageRequest) readRecord(f func(partition int32, r *protocol.Record)) error {
	partition, err1 := strconv.ParseInt(v.r.PathValue("partition"), 10, 32)
	offset, err2 := strconv.ParseInt(v.r.PathValue("offset"), 10, 64)
	if err1 != nil || err2 != nil || partition < 0 || offset < 0 {
		return inputError("the URL does not specify a record")
	}
	end, err := v.h.reads.begin(v.who.Principal)
	if err != nil {
		return err
	}
	defer end()
	t, err := v.cluster.topic(v.r.PathValue("topic"))
	if err != nil {
		return err
	}
	if partition >= int64(len(t.partitions)) {
		return protocol.ErrUnknownTopicOrPartition
	}
	budget := pageBytes
	read := reader{pageRequest: v, topic: t.name, slice: &offsetRange{partition: int32(partition), leader: t.partitions[partition].Leader}, budget: &budget}
	batches, err := read.fetch(offset)
	if errors.Is(err, protocol.ErrOffsetOutOfRange) {
		return inputError(fmt.Sprintf("partition %d has no offset %d: the record has been deleted, or is not there yet", partition, offset))
	}
	if err != nil {
		return err
	}
	read.buffer.MaxDecompressedBytes = decompressedBytes
	found := false
	for len(batches) > 0 && !found {
		h, err := protocol.ParseBatch(batches)
		if err != nil || h.Size() > len(batches) || h.BaseOffset > offset {
			break
		}
		if !h.IsControl() {
			err := protocol.WalkRecords(batches, &h, &read.buffer, func(r *protocol.Record) error {
				if r.Offset == offset {
					found = true
					f(int32(partition), r)
					return errEnough
				}
				return nil
			})
			if err != nil && !errors.Is(err, errEnough) {
				return err
			}
		}
		batches = batches[h.Size():]
	}
	if !found {
		return inputError(fmt.Sprintf("there is no record with offset %d in partition %d", offset, partition))
	}
	return nil
}
