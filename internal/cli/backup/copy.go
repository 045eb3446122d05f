package backup

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/metadata"
)

// CopyOptions are the options of [PlanCopy].
type CopyOptions struct {
	Topics    []string  // names or patterns
	Since     time.Time // copy from the first record at or after this time; zero for all
	Max       int64     // copy at most this many of the newest records of each partition; negative for all
	Groups    bool      // copy the offsets of groups too
	Append    bool      // write to topics that have records
	Replicas  int16     // the replication factor of new topics; -1 for the target's default
	NoSchemas bool      // neither check nor import schemas
	InClear   bool      // write the records of encrypted topics also to topics that are not encrypted
}

// PlanCopy reads all records that are to be copied, and asks the target whether it would take them. The plan reads
// them once more, so that they are never on a disk in between.
//
// The registry's own topic is copied whole, because a part of it would give ids to other schemas.
func PlanCopy(ctx context.Context, source, target *Cluster, options CopyOptions) (*Plan, error) {
	here, err := source.metadata(ctx)
	if err != nil {
		return nil, err
	}
	there, err := target.metadata(ctx)
	if err != nil {
		return nil, err
	}
	if here.Cluster != "" && here.Cluster == there.Cluster {
		return nil, &Error{What: "cannot copy", Why: "source and target are the same cluster"}
	}
	names, err := chooseTopics(nonInternalTopics(here.Topics), options.Topics)
	if err != nil {
		return nil, err
	}
	p := &Plan{target: target}
	var topics []Topic
	if topics, p.Warnings, err = source.describeTopics(ctx, here.Topics, names); err != nil {
		return nil, err
	}
	// The registry's topic is read last, so that it has the schemas of all copied records.
	if i := slices.Index(names, metadata.SchemasTopic); i >= 0 {
		topics = slices.Concat(topics[:i], topics[i+1:], topics[i:i+1])
	}
	var transfers []*transfer
	for _, topic := range topics {
		t, err := p.scanTopicToCopy(ctx, source, topic, options)
		if err != nil {
			return nil, err
		}
		transfers = append(transfers, t)
	}
	if err := p.checkAndAddTransfers(ctx, transfers, !options.NoSchemas); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(transfers, (*transfer).losesEncryption); i >= 0 && !options.InClear {
		return nil, &Error{What: "cannot copy " + transfers[i].Name, Why: "it is encrypted in the source and not in the target",
			Advice: "Encrypt it there, or add --in-clear."}
	}
	return p, nil
}

// scanTopicToCopy reads a topic of the source with its offsets and schemas.
func (p *Plan) scanTopicToCopy(ctx context.Context, source *Cluster, topic Topic, options CopyOptions) (t *transfer, err error) {
	if topic.Name == metadata.SchemasTopic {
		options = CopyOptions{Max: -1, Replicas: options.Replicas}
	}
	t = &transfer{Topic: topic, advice: "Delete it there, or add to it with --append."}
	t.Replicas = options.Replicas
	if options.Append {
		t.onExisting = appendToExisting
		t.advice = "Delete it there."
	}
	if options.Groups {
		if t.Offsets, err = p.sourceOffsets.read(ctx, source, t.Name); err != nil {
			return nil, err
		}
	}
	ranges, err := source.stableOffsetRanges(ctx, t.Name, options.Since)
	if err != nil {
		return nil, err
	}
	warnings, err := source.openTransactionWarnings(ctx, t.Name, "copy")
	if err != nil {
		return nil, err
	}
	t.Partitions = int32(len(ranges))
	t.source = topicRecordSource(source, ranges, options.Max)
	if err := t.scanSource(ctx); err != nil {
		return nil, err
	}
	p.Warnings = append(p.Warnings, warnings...)
	if !options.NoSchemas {
		t.Schemas, err = source.exportSchemas(ctx, t.Name, t.summary.ids.sorted())
	}
	return t, err
}

// topicRecordSource returns the records in the ranges of one topic: the newest ones of each, if newest is not negative.
func topicRecordSource(source *Cluster, ranges []records.Range, newest int64) recordSource {
	options := records.ReadOptions{Committed: true, FixedEnd: newest >= 0}
	return func(ctx context.Context, each func(*kgo.Record) error) error {
		// Retention may have deleted the first records since the ranges were listed.
		starts, err := source.listPartitionOffsets(ctx, ranges[0].Topic, source.admin().ListStartOffsets)
		if err != nil {
			return err
		}
		for p := range min(len(ranges), len(starts)) {
			r := &ranges[p]
			r.Start = max(r.Start, starts[p])
			if newest >= 0 {
				r.Start = max(r.Start, r.End-newest)
			}
		}
		return source.readRecords(ctx, ranges, options, each)
	}
}
