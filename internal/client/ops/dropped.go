package ops

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// NoEnd is the To of a range that includes all later records.
const NoEnd = math.MaxInt64

// The timestamps with which ListOffsets asks for the newest record (KIP-734), and for the first offset on a disk (KIP-405).
const (
	maxTimestampOffset  = -3
	earliestLocalOffset = -4
)

// Dropped is consecutive offsets that a change removes from a partition. A figure that is not known is -1.
type Dropped struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	metadata.OffsetRange
	Remote int64 `json:"remote"` // how many of the offsets only the object store has
	Bytes  int64 `json:"bytes"`  // of one replica; an estimate from the average size of an offset
	// OldestMs is the timestamp of the first record, and is known only at the start of a log. NewestMs is the highest
	// timestamp, and is known only if the range has the newest record of the log.
	OldestMs int64 `json:"oldestMs"`
	NewestMs int64 `json:"newestMs"`
}

// DroppedRange returns the [Dropped] of which only the offsets are known.
func DroppedRange(topic string, partition int32, offsets metadata.OffsetRange) Dropped {
	return Dropped{Topic: topic, Partition: partition, OffsetRange: offsets, Remote: -1, Bytes: -1, OldestMs: -1, NewestMs: -1}
}

// LogFacts is what the leader of a partition reports about its log. Only Start and End must be known; the others may be -1.
type LogFacts struct {
	protocol.TopicPartition
	Start, End int64 // the log start offset and the high watermark
	LocalStart int64 // the first offset on the leader's disk

	LocalBytes           int64   // of the offsets from LocalStart on
	RemoteBytesPerOffset float64 // the average of the topic

	OldestMs               int64 // the timestamp of the first record
	NewestOffset, NewestMs int64 // the record with the highest timestamp
}

// Drop returns what a log loses if it keeps only the offsets in kept: a range at its start, one at its end, both or none.
// Every command that removes records shows this result. An empty kept drops the whole log.
func (l LogFacts) Drop(kept metadata.OffsetRange) (dropped []Dropped) {
	kept.From, kept.To = max(kept.From, l.Start), min(kept.To, l.End)
	if kept.From >= kept.To {
		kept = metadata.OffsetRange{From: l.End, To: l.End}
	}
	for _, r := range []metadata.OffsetRange{{From: l.Start, To: kept.From}, {From: kept.To, To: l.End}} {
		if r.From < r.To {
			dropped = append(dropped, l.Describe(r))
		}
	}
	return dropped
}

// Describe adds the size and the age to offsets of the log.
func (l LogFacts) Describe(r metadata.OffsetRange) Dropped {
	d := DroppedRange(l.Topic, l.Partition, r)
	if r.From == l.Start {
		d.OldestMs = l.OldestMs
	}
	if r.From <= l.NewestOffset && l.NewestOffset < r.To {
		d.NewestMs = l.NewestMs
	}
	if l.LocalStart >= 0 {
		d.Remote = max(0, min(r.To, l.LocalStart)-r.From)
	}
	remote := max(0, d.Remote)
	local := r.To - r.From - remote
	isUnknown := (local > 0 && l.LocalBytes < 0) || (remote > 0 && l.RemoteBytesPerOffset < 0)
	if !isUnknown {
		d.Bytes = int64(math.Round(float64(local)*l.localBytesPerOffset() + float64(remote)*l.RemoteBytesPerOffset))
	}
	return d
}

func (l LogFacts) localBytesPerOffset() float64 {
	return float64(l.LocalBytes) / float64(max(1, l.End-max(l.Start, l.LocalStart)))
}

// ReadLogFacts asks the brokers about the partitions, and works with any Kafka cluster. It fails if the start or the end of
// one is not known, because a plan without it would look harmless. It needs Describe on the topics. The sizes need
// Describe on the cluster too.
func ReadLogFacts(ctx context.Context, client Client, partitions []protocol.TopicPartition) (map[protocol.TopicPartition]LogFacts, error) {
	starts := ListOffsets(ctx, client, partitions, EarliestOffset)
	ends := ListOffsets(ctx, client, partitions, LatestOffset)
	var filled []protocol.TopicPartition
	for _, name := range partitions {
		if err := cmp.Or(starts[name].Err, ends[name].Err); err != nil {
			return nil, wrapError(err, "cannot list offsets of %s", name)
		}
		if starts[name].Offset < ends[name].Offset {
			filled = append(filled, name)
		}
	}

	// All else only describes the records. Old brokers do not know these requests, and an object store may be down.
	ctx, cancel := context.WithTimeout(ctx, timeForDetails(ctx))
	defer cancel()
	localStarts := ListOffsets(ctx, client, filled, earliestLocalOffset)
	sizes, _, _ := (&Cluster{client: client}).PartitionSizes(ctx)
	tiered := map[string]bool{}
	for _, name := range filled {
		if localStarts[name].Offset > starts[name].Offset {
			tiered[name.Topic] = true
		}
	}
	summaries, _ := RemoteSummaries(ctx, client, slices.Sorted(maps.Keys(tiered)))
	newest := ListOffsets(ctx, client, filled, maxTimestampOffset)
	oldest := ListOffsets(ctx, client, filled, 0)

	all := make(map[protocol.TopicPartition]LogFacts, len(partitions))
	for _, name := range partitions {
		all[name] = LogFacts{TopicPartition: name, Start: starts[name].Offset, End: ends[name].Offset,
			LocalStart: -1, LocalBytes: -1, RemoteBytesPerOffset: -1, OldestMs: -1, NewestOffset: -1, NewestMs: -1}
	}
	for _, name := range filled {
		l := all[name]
		l.LocalStart, l.OldestMs = localStarts[name].Offset, oldest[name].TimestampMs
		l.NewestOffset, l.NewestMs = newest[name].Offset, newest[name].TimestampMs
		if size, isKnown := sizes[name]; isKnown {
			l.LocalBytes = size
		}
		if s := summaries[name.Topic]; s != nil && s.Offsets > 0 {
			l.RemoteBytesPerOffset = float64(s.SizeBytes) / float64(s.Offsets)
		}
		all[name] = l
	}
	return all, nil
}

// timeForDetails leaves half of a command's time for what follows the plan.
func timeForDetails(ctx context.Context) time.Duration {
	if deadline, isLimited := ctx.Deadline(); isLimited {
		return min(time.Until(deadline)/2, 2*BrokerTimeout)
	}
	return 2 * BrokerTimeout
}

// FindDropped returns the records that a cluster loses if each partition keeps only the given offsets, in the order of
// topic, partition and offset. It is never nil without an error. See [ReadLogFacts] for errors and permissions.
func FindDropped(ctx context.Context, client Client, kept map[protocol.TopicPartition]metadata.OffsetRange) ([]Dropped, error) {
	partitions := SortedPartitions(kept)
	logs, err := ReadLogFacts(ctx, client, partitions)
	if err != nil {
		return nil, err
	}
	dropped := []Dropped{}
	for _, name := range partitions {
		dropped = append(dropped, logs[name].Drop(kept[name])...)
	}
	return dropped, nil
}

// SummarizeDropped returns a text such as "300 offsets in 2 partitions, about 1.5 GiB, up to 365d old".
func SummarizeDropped(dropped []Dropped, now time.Time) string {
	var offsets, bytes int64
	partitions := map[protocol.TopicPartition]bool{}
	isSizeKnown, oldestMs := true, int64(math.MaxInt64)
	for _, d := range dropped {
		offsets += d.To - d.From
		bytes += d.Bytes
		isSizeKnown = isSizeKnown && d.Bytes >= 0
		partitions[protocol.TopicPartition{Topic: d.Topic, Partition: d.Partition}] = true
		if d.OldestMs >= 0 {
			oldestMs = min(oldestMs, d.OldestMs)
		}
	}
	text := fmt.Sprintf("%s in %s", FormatCount(int(offsets), "offset"), FormatCount(len(partitions), "partition"))
	if isSizeKnown {
		text += ", about " + FormatSize(bytes)
	}
	if oldestMs != math.MaxInt64 {
		text += ", up to " + formatAge(oldestMs, now) + " old"
	}
	return text
}

// DroppedHeadings are the headings for [Dropped.Cells]. Those of columns with numbers begin with ">".
func DroppedHeadings() []string {
	return []string{"TOPIC", ">PARTITION", ">FIRST OFFSET", ">LAST OFFSET", ">OFFSETS", ">ONLY REMOTE", ">ABOUT", ">OLDEST", ">NEWEST"}
}

// Cells returns a row of a table, with a dash for what is not known.
func (d Dropped) Cells(now time.Time) []string {
	remote := "-"
	if d.Remote >= 0 {
		remote = fmt.Sprint(d.Remote)
	}
	return []string{d.Topic, fmt.Sprint(d.Partition), fmt.Sprint(d.From), fmt.Sprint(d.To - 1), fmt.Sprint(d.To - d.From), remote,
		FormatSize(d.Bytes), formatAge(d.OldestMs, now), formatAge(d.NewestMs, now)}
}

// formatAge rounds the age of a timestamp down to its largest unit. It returns "-" for a negative timestamp.
func formatAge(timestampMs int64, now time.Time) string {
	if timestampMs < 0 {
		return "-"
	}
	age := max(0, now.Sub(time.UnixMilli(timestampMs)))
	for _, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute} {
		if age >= unit {
			return FormatDuration(age.Truncate(unit))
		}
	}
	return age.Truncate(time.Second).String()
}
