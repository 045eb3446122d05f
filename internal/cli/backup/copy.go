package backup

import (
	"cmp"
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
	Retention RetentionOptions
}

// PlanCopy reads all records that are to be copied, and asks the target whether it would take them. The plan reads
// them once more, so that they are never on a disk in between.
//
// A partition or a group that cannot be read is an error, because nothing is written yet. But a source can always have an open
// transaction, and retention can overtake either read. The records that these cost are in [Plan.Lacks], and so are the
// topics that the user may not see.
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
	described, err := source.describeTopics(ctx, here.Topics, names)
	if err = cmp.Or(err, described.err()); err != nil {
		return nil, err
	}
	p, topics := &Plan{target: target, retention: options.Retention}, described.topics
	p.Warnings = described.warnings
	if p.Lacks, err = source.hiddenTopics(ctx, options.Topics); err != nil {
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
		t.Offsets, err = p.sourceOffsets.read(ctx, source, t.Name)
		if err = cmp.Or(err, IncompleteError("the copy would lack", p.sourceOffsets.lacks)); err != nil {
			return nil, err
		}
	}
	ranges, gaps, err := source.committedRanges(ctx, t.Name, options.Since, source.Timeout)
	if err = cmp.Or(err, checkReadable(gaps, records.ErrOpenTransaction)); err != nil {
		return nil, err
	}
	p.Lacks = append(p.Lacks, lacksOfGaps(gaps)...)
	t.Partitions = int32(len(ranges))
	t.source = p.topicRecordSource(source, ranges, options.Max)
	if err := t.scanSource(ctx, source); err != nil {
		return nil, err
	}
	if !options.NoSchemas {
		t.Schemas, err = source.exportSchemas(ctx, t.Name, t.summary.ids.sorted())
	}
	return t, err
}

// topicRecordSource returns the records in the ranges of one topic: the newest ones of each, if newest is not negative. It adds
// the offsets that retention has deleted to p.Lacks, each of them once.
func (p *Plan) topicRecordSource(source *Cluster, ranges []records.Range, newest int64) recordSource {
	for i, r := range ranges {
		if newest >= 0 {
			ranges[i].Start = max(r.Start, r.End-newest)
		}
	}
	return func(ctx context.Context, each func(*kgo.Record) error) error {
		gaps, err := source.readAvailable(ctx, ranges, records.ReadOptions{Committed: true, FixedEnd: newest >= 0}, each)
		if err = cmp.Or(err, checkReadable(gaps, records.ErrDeleted)); err != nil {
			return err
		}
		for _, g := range gaps {
			ranges[g.Partition].Start = g.End
		}
		p.Lacks = append(p.Lacks, lacksOfGaps(gaps)...)
		return nil
	}
}
