package console

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	maxSelected      = 2000
	maxSelectedBytes = 8 << 20
)

var errLargeSelection = inputError(fmt.Sprintf("the console takes %d records with %s at a time: select fewer, or use the command line",
	maxSelected, sizeText(maxSelectedBytes)))

// selection is the records of a topic that a form names.
type selection struct {
	topic   *topicMetadata
	offsets map[int32][]int64 // sorted, by partition
	count   int
}

// readSelection reads the places of records, each as PARTITION/OFFSET, from the first of the fields that has any.
func (v *pageRequest) readSelection(fields ...string) (s selection, err error) {
	i := slices.IndexFunc(fields, func(field string) bool { return v.r.FormValue(field) != "" })
	if i < 0 {
		return s, inputError("no record is selected")
	}
	if len(v.r.Form[fields[i]]) > maxSelected {
		return s, errLargeSelection
	}
	s.offsets = map[int32][]int64{}
	for _, place := range v.r.Form[fields[i]] {
		before, after, _ := strings.Cut(place, "/")
		partition, err1 := strconv.ParseUint(before, 10, 31)
		offset, err2 := parseOffset(after)
		if err1 != nil || err2 != nil {
			return s, inputError(fmt.Sprintf("%.40q does not specify a record", place))
		}
		if at, isKnown := slices.BinarySearch(s.offsets[int32(partition)], offset); !isKnown {
			s.offsets[int32(partition)] = slices.Insert(s.offsets[int32(partition)], at, offset)
			s.count++
		}
	}
	s.topic, err = v.cluster.topic(v.r.PathValue("topic"))
	return s, err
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

// downloadRecords sends the selected records, or else all of the list, as consume -o json prints them.
func (v *pageRequest) downloadRecords() error {
	s, err := v.readSelection("record", "listed")
	if err != nil {
		return err
	}
	end, err := v.h.reads.begin(v.who.Principal)
	if err != nil {
		return err
	}
	defer end()
	var lines []byte
	from := v.newReader(s.topic, search.Query{})
	err = v.who.Administer("Topic:"+s.topic.name, "download "+s.String(), func() error {
		return s.read(from, func(r *search.Record) error {
			size := len(lines)
			for _, part := range partsOf(&r.Record) {
				size += records.JSONBytes(part)
			}
			if size > maxSelectedBytes {
				return errLargeSelection
			}
			key, _ := from.Decode(&r.Record, false) // the line has the bytes in any case
			value, _ := from.Decode(&r.Record, true)
			lines = records.AppendJSON(lines, &r.Record, int32(len(s.topic.partitions)), key, value)
			return nil
		})
	})
	if err == nil {
		v.sendFile(s.topic.name+".jsonl", lines)
	}
	return err
}
