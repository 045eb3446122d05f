package backup

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/metadata"
)

// CopyOptions are the options of [PlanCopy].
type CopyOptions struct {
	Topics    []string  // names or patterns
	Since     time.Time // copy from the first record at or after this time; zero for all
	Max       int64     // copy at most this many of the newest records of each partition; negative for all
	Groups    bool      // copy the offsets of groups too, and the settings of these groups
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
	p := &Plan{target: target, retention: options.Retention}
	if audit := target.auditTopic(ctx, there.Topics, names); slices.Contains(names, audit) {
		if err := p.leaveOutAuditTopic(audit, options.Topics, ""); err != nil {
			return nil, err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return name == audit })
	}
	described, err := source.describeTopics(ctx, here.Topics, names)
	if err = cmp.Or(err, described.err()); err != nil {
		return nil, err
	}
	p.copied = &copySource{cluster: source, lacks: &p.Lacks, ranges: map[string][]records.Range{}, isLimited: options.Max >= 0}
	p.Warnings = append(p.Warnings, described.warnings...)
	if p.Lacks, err = source.hiddenTopics(ctx, options.Topics); err != nil {
		return nil, err
	}
	var topics []*Topic
	for i := range described.topics {
		topics = append(topics, &described.topics[i])
	}
	var groupSettings map[string]map[string]string
	if options.Groups {
		if groupSettings, err = p.readGroups(ctx, source, topics); err != nil {
			return nil, err
		}
	}
	var transfers []*transfer
	for _, set := range source.setsToRead(ctx, withSchemasLast(topics)) {
		scanned, err := p.copied.scan(ctx, set, options)
		if err != nil {
			return nil, err
		}
		transfers = append(transfers, scanned...)
		source.noteTopics("read", len(transfers), len(topics))
	}
	if lacks := source.rewindInRecreated(ctx, here.Topics, topics); len(lacks) > 0 {
		return nil, IncompleteError("the copy would lack", lacks)
	}
	p.addGroupSettings(ctx, groupSettings)
	if err := p.checkAndAddTransfers(ctx, transfers, !options.NoSchemas); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(transfers, (*transfer).losesEncryption); i >= 0 && !options.InClear {
		return nil, &Error{What: "cannot copy " + transfers[i].Name, Why: "it is encrypted in the source and not in the target",
			Advice: "Encrypt it there, or add --in-clear."}
	}
	return p, nil
}

// readGroups reads the offsets of groups into the topics of a copy, and returns the settings of these groups.
func (p *Plan) readGroups(ctx context.Context, source *Cluster, topics []*Topic) (map[string]map[string]string, error) {
	topics = slices.DeleteFunc(slices.Clone(topics), func(t *Topic) bool { return t.Name == metadata.SchemasTopic })
	lacks, warnings := source.readOffsets(ctx, topics)
	if len(lacks) > 0 {
		return nil, IncompleteError("the copy would lack", lacks)
	}
	var offsets []Offset
	for _, t := range topics {
		offsets = append(offsets, t.Offsets...)
	}
	settings, unread := source.groupSettings(ctx, groupsOf(offsets))
	p.Warnings, p.Lacks = append(p.Warnings, warnings...), append(p.Lacks, lacksOfSettings(unread)...)
	return settings, nil
}

// copySource reads the topics of a copy.
type copySource struct {
	cluster   *Cluster
	lacks     *[]Lack                    // those of the plan
	ranges    map[string][]records.Range // by topic and partition: what is to be copied
	isLimited bool                       // only the newest records are wanted
}

// scan reads a set of topics with their schemas, and returns a transfer for each.
func (s *copySource) scan(ctx context.Context, topics []*Topic, options CopyOptions) (transfers []*transfer, _ error) {
	if topics[0].Name == metadata.SchemasTopic { // it is alone in its set
		options = CopyOptions{Max: -1, Replicas: options.Replicas}
	}
	if err := cmp.Or(s.cluster.addEndsTo(ctx, topics)...); err != nil {
		return nil, err
	}
	byTopic := map[string]*transfer{}
	for i, found := range s.cluster.committedRangesOf(ctx, namesOf(topics), options.Since, s.cluster.Timeout) {
		if err := cmp.Or(found.err, checkReadable(found.gaps, records.ErrOpenTransaction)); err != nil {
			return nil, err
		}
		*s.lacks = append(*s.lacks, lacksOfGaps(found.gaps)...)
		t := s.newTransfer(topics[i], found.ranges, options)
		transfers, byTopic[t.Name] = append(transfers, t), t
	}
	err := s.read(ctx, transfers, func(r *kgo.Record) error {
		summary := &byTopic[r.Topic].summary
		summary.add(r)
		s.cluster.noteProgress("checked", r.Topic, summary.records)
		return nil
	})
	if err != nil || options.NoSchemas {
		return transfers, err
	}
	return transfers, cmp.Or(ops.Concurrently(transfers, func(_ int, t *transfer) (err error) {
		t.Schemas, err = s.cluster.exportSchemas(ctx, t.Name, t.summary.ids.sorted())
		return err
	})...)
}

// newTransfer returns the transfer of the records in the ranges of a topic, or of the newest ones of each.
func (s *copySource) newTransfer(topic *Topic, ranges []records.Range, options CopyOptions) *transfer {
	t := &transfer{Topic: *topic, advice: "Delete it there, or add to it with --append.", summary: newSourceSummary()}
	t.Replicas, t.Partitions = options.Replicas, int32(len(ranges))
	if options.Append {
		t.onExisting = appendToExisting
		t.advice = "Delete it there."
	}
	for i, r := range ranges {
		if options.Max >= 0 {
			ranges[i].Start = max(r.Start, r.End-options.Max)
		}
	}
	s.ranges[t.Name] = ranges
	t.source = func(ctx context.Context, each func(*kgo.Record) error) error {
		return s.read(ctx, []*transfer{t}, each)
	}
	return t
}

// read passes the records of a set of transfers to each. It adds the offsets that retention has deleted to the lacks, each of them once.
func (s *copySource) read(ctx context.Context, set []*transfer, each func(*kgo.Record) error) error {
	var ranges []records.Range
	for _, t := range set {
		ranges = append(ranges, s.ranges[t.Name]...)
	}
	options := records.ReadOptions{Committed: true, FixedEnd: s.isLimited && set[0].Name != metadata.SchemasTopic}
	gaps, err := s.cluster.readAvailable(ctx, ranges, options, each)
	if err = cmp.Or(err, checkReadable(gaps, records.ErrDeleted)); err != nil {
		return err
	}
	for _, g := range gaps {
		s.ranges[g.Topic][g.Partition].Start = g.End
	}
	*s.lacks = append(*s.lacks, lacksOfGaps(gaps)...)
	return nil
}

// load reads the records of a set into memory, and makes that the source of its transfers. If each transfer read for itself, their
// fetches would queue on the same connections, and a slow one would make the others time out.
func (s *copySource) load(ctx context.Context, set []*transfer) error {
	byTopic := map[string][]*kgo.Record{}
	for _, t := range set {
		t.source = func(_ context.Context, each func(*kgo.Record) error) error {
			return oneByOne(each)(byTopic[t.Name])
		}
	}
	return s.read(ctx, set, func(r *kgo.Record) error {
		byTopic[r.Topic] = append(byTopic[r.Topic], cloneRecord(r))
		return nil
	})
}

// cloneRecord returns a record that shares no memory with r. A fetched record would keep the whole response alive, which can be far
// larger than the records that are wanted.
func cloneRecord(r *kgo.Record) *kgo.Record {
	clone := *r
	clone.Key, clone.Value, clone.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	for i, h := range clone.Headers {
		clone.Headers[i] = kgo.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
	}
	return &clone
}
