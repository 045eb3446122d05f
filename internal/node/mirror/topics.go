package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	// effectiveKeys decide which records a topic takes and keeps. They are copied even if they are defaults of the source.
	effectiveKeys = []string{"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms",
		"max.compaction.lag.ms", "message.timestamp.type", "max.message.bytes", "compression.type"}
	// ownKeys are copied if the topic sets them. Keys about replicas, disks and tiers belong to each cluster.
	ownKeys = []string{"segment.bytes", "segment.ms", "segment.jitter.ms", "segment.index.bytes", "index.interval.bytes", "min.cleanable.dirty.ratio",
		"message.timestamp.before.max.ms", "message.timestamp.after.max.ms", "compression.gzip.level", "compression.lz4.level", "compression.zstd.level"}
	// protectionKeys are copied if they are true.
	protectionKeys = []string{metadata.EncryptionKey, metadata.AuditAccessKey}
)

// described has the settings of a topic of the source that a mirror copies.
type described struct {
	settings map[string]string
	left     []string // the topic's own keys that are not copied
	err      error
}

// topicStates asks whether the source has taken topics over. Apache Kafka has no such states.
func (s *source) topicStates(ctx context.Context, address string, names []string) (map[string]mirrorapi.TopicState, error) {
	all := map[string]mirrorapi.TopicState{}
	for part := range slices.Chunk(names, adminapi.MaxTopics) {
		states, err := adminapi.MirrorTopicStates.Call(ctx, sourceBroker{s, address}, adminapi.Topics{Names: part})
		if err != nil && !errors.Is(err, adminapi.ErrNotSupported) {
			return nil, err
		}
		for _, name := range part {
			all[name] = states[name]
		}
	}
	return all, nil
}

// sourceBroker calls methods of package adminapi at a broker of the source.
type sourceBroker struct {
	source  *source
	address string
}

// Request implements kmsg.Requestor. The source is not trusted, so the JSON of its answer must be short.
func (b sourceBroker) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := ask[*protocol.AdminResponse](ctx, b.source, b.address, req)
	if err == nil && len(resp.Body) > adminapi.PageBytes {
		return nil, errors.New("the answer of the source is too long")
	}
	return resp, err
}

// describeTopics asks for the given keys, or for all.
func (s *source) describeTopics(ctx context.Context, address string, names []string, keys ...string) (map[string]described, error) {
	all := map[string]described{}
	for part := range slices.Chunk(names, 500) {
		req := &kmsg.DescribeConfigsRequest{Version: 4}
		for _, name := range part {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: keys})
			all[name] = described{err: errIncomplete}
		}
		resp, err := ask[*kmsg.DescribeConfigsResponse](ctx, s, address, req)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			d := described{settings: map[string]string{}, err: errorOf(r.ErrorCode)}
			for _, c := range r.Configs {
				switch value, isOwn := text(c.Value), c.Source == kmsg.ConfigSourceDynamicTopicConfig; {
				case c.Value == nil:
				case len(value) > 100 && slices.Contains(slices.Concat(effectiveKeys, ownKeys, protectionKeys), c.Name):
					d.err = fmt.Errorf("the value of %s is too long", c.Name)
				case slices.Contains(effectiveKeys, c.Name), isOwn && slices.Contains(ownKeys, c.Name), slices.Contains(protectionKeys, c.Name) && metadata.IsTrue(value):
					d.settings[c.Name] = value
				case isOwn:
					d.left = append(d.left, c.Name)
				}
			}
			all[r.ResourceName] = d
		}
	}
	return all, nil
}

// selects reports whether a mirror's patterns select a topic. A name that begins with an underscore or a dot must be
// given in full, because such topics hold the state of other programs.
func selects(m *metadata.Mirror, name string) bool {
	return mirrorapi.Matches(m.Topics, name) && (name[0] != '_' && name[0] != '.' || slices.Contains(m.Topics, name))
}

func chooseTopics(m *metadata.Mirror, v *view) (names []string) {
	for name := range v.topics {
		if selects(m, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// isTrusted reports whether this broker acts on the content of a topic, or on that of one whose name collides with it.
func (s *Service) isTrusted(topic string) bool {
	return topic == metadata.SchemasTopic || slices.ContainsFunc(s.Config().Broker().Authorization.ProtectedTopics, func(name string) bool {
		return strings.ReplaceAll(name, ".", "_") == strings.ReplaceAll(topic, ".", "_")
	})
}

// topicChange returns the change that makes a topic like the source's.
func (s *Service) topicChange(v *view, name string, d described) (metadata.MirrorTopicChange, error) {
	theirs := v.topics[name]
	change := metadata.MirrorTopicChange{Name: name, ID: theirs.TopicID, Partitions: int32(len(theirs.Partitions)), Settings: d.settings}
	switch {
	case s.isTrusted(name) && name != metadata.SchemasTopic:
		return change, errors.New("this cluster keeps that name for its own use")
	case d.err != nil:
		return change, fmt.Errorf("its settings cannot be read, which needs DescribeConfigs: %w", d.err)
	}
	return change, nil
}

// syncTopics creates new topics and partitions. If all is true, it also compares the settings of the other topics.
func (l *link) syncTopics(ctx context.Context, v *view, all bool) error {
	image := l.image.Load()
	m := image.Mirror(l.name)
	l.mu.Lock()
	before := l.skipped
	l.mu.Unlock()
	names := slices.DeleteFunc(chooseTopics(m, v), func(name string) bool {
		return m.Closed || slices.Contains(m.Deleted, name) || image.Topic(name).BelongsTo(l.name)
	})
	for _, t := range topicsOf(image, l.name) {
		theirs := v.topics[t.Name]
		if theirs != nil && t.Mirror.State == metadata.Mirroring && (all || before[t.Name] != "" || len(theirs.Partitions) > len(t.Partitions)) {
			names = append(names, t.Name)
		}
	}
	descriptions, err := l.source.describeTopics(ctx, v.from, names, slices.Concat(effectiveKeys, ownKeys, protectionKeys)...)
	if err != nil {
		return err
	}
	skipped, c := map[string]string{}, metadata.MirrorChange{Op: metadata.SyncTopics, Mirror: metadata.Mirror{Name: l.name}}
	for _, name := range names {
		t := image.Topic(name)
		if change, err := l.topicChange(v, name, descriptions[name]); err != nil {
			skipped[name] = describe(err)
		} else if !t.BelongsTo(l.name) || int(change.Partitions) > len(t.Partitions) || !maps.Equal(change.Settings, t.Mirror.Settings) {
			c.Topics = append(c.Topics, change)
		}
	}
	if len(c.Topics) > 0 || m.Barrier > 0 {
		refused, err := l.change(ctx, c)
		if err != nil {
			return err
		}
		maps.Copy(skipped, refused)
	}
	if l.setSkipped(skipped); len(skipped) > 0 {
		return errSkipped
	}
	return nil
}

var errSkipped = errors.New("some topics of the source cannot be created or updated here")

func (l *link) setSkipped(skipped map[string]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.skipped = skipped
}

// watchPromoted reports records that the source has got after a promotion. A source that does not answer is no problem any more.
func (l *link) watchPromoted(ctx context.Context, v *view) {
	image, leaders := l.image.Load(), map[protocol.TopicPartition]leader{}
	for _, t := range topicsOf(image, l.name) {
		if t.IsMirror() || !t.Mirror.Planned || t.Mirror.Reason != "" || v.topics[t.Name] == nil {
			continue
		}
		for n := range int32(len(v.topics[t.Name].Partitions)) {
			if at, err := v.leaderOf(t, n); err == nil {
				leaders[protocol.TopicPartition{Topic: t.Name, Partition: n}] = at
			}
		}
	}
	ends, _ := l.source.listOffsets(ctx, leaders, log.TimestampLatest, readUncommitted)
	late := map[string]metadata.MirrorTopicChange{}
	for tp := range leaders {
		t := image.Topic(tp.Topic)
		m, p := t.Mirror, metadata.PartitionMirror{OwnEpoch: math.MaxInt32} // for a partition that only the source has added
		if int(tp.Partition) < len(m.Partitions) {
			p = m.Partitions[tp.Partition]
		} else if t.Partition(tp.Partition) != nil {
			continue
		}
		// Records with this cluster's epochs have come over a mirror in the other direction.
		if end := ends[tp]; end.Offset > p.End && end.LeaderEpoch < p.OwnEpoch {
			late[tp.Topic] = metadata.MirrorTopicChange{Name: tp.Topic, Version: m.Version,
				Reason: fmt.Sprintf("in partition %d, the source has got records from offset %d on after the promotion", tp.Partition, p.End)}
		}
	}
	l.changeTopics(ctx, metadata.NoteLateWrite, slices.Collect(maps.Values(late))) // the next round tries again
}

// maxACLs and maxACLBytes bound what a source can add to the metadata. A wildcard repeats its ACLs for each name.
const maxACLs, maxACLBytes = 100_000, 16 << 20

func (s *source) describeACLs(ctx context.Context, v *view) ([]kmsg.DescribeACLsResponseResource, error) {
	resp, err := ask[*kmsg.DescribeACLsResponse](ctx, s, v.from, &kmsg.DescribeACLsRequest{Version: 2, ResourceType: kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
	if err != nil {
		return nil, err
	}
	return resp.Resources, errorOf(resp.ErrorCode)
}

// syncACLs copies the ACLs that apply to the mirror's topics and groups. Each gets the full name of the topic or group, because a
// prefix or a wildcard would also apply to those of this cluster.
func (l *link) syncACLs(ctx context.Context, v *view) error {
	m := l.mirror.Load()
	if !m.ACLs || m.Closed {
		return nil
	}
	resources, err := l.source.describeACLs(ctx, v)
	if err != nil {
		return err
	}
	groups, err := l.source.listGroups(ctx, v, m.Groups)
	if err != nil {
		return err
	}
	delete(groups, "") // a client can commit for it, but an ACL with that name is invalid and would hold up all others
	names := map[acl.ResourceType][]string{acl.GroupResource: slices.Sorted(maps.Keys(groups))}
	for _, t := range topicsOf(l.Image(), l.name) {
		if !l.isTrusted(t.Name) {
			names[acl.TopicResource] = append(names[acl.TopicResource], t.Name)
		}
	}
	wanted, size := map[metadata.ACL]bool{}, 0
	for _, r := range resources {
		kind, prefix, isPrefix := acl.ResourceType(r.ResourceType), r.ResourceName, r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed
		if !isPrefix && prefix == acl.Wildcard {
			prefix, isPrefix = "", true
		}
		first, _ := slices.BinarySearch(names[kind], prefix)
		for _, name := range names[kind][first:] {
			if name != prefix && (!isPrefix || !strings.HasPrefix(name, prefix)) {
				break
			}
			for _, a := range r.ACLs {
				if size += len(name) + len(a.Principal) + len(a.Host); size > maxACLBytes {
					return fmt.Errorf("together they are larger than %d MiB", maxACLBytes>>20)
				}
				wanted[metadata.NewACL(acl.Binding{ResourceType: kind, ResourceName: name, PatternType: acl.Literal, Principal: a.Principal, Host: a.Host,
					Operation: acl.Operation(a.Operation), Permission: acl.Permission(a.PermissionType)})] = true
			}
			if len(wanted) > maxACLs || ctx.Err() != nil {
				return cmp.Or(ctx.Err(), fmt.Errorf("there are more than %d", maxACLs))
			}
		}
	}
	_, err = l.change(ctx, metadata.MirrorChange{Op: metadata.SyncACLs, Mirror: metadata.Mirror{Name: l.name}, ACLs: slices.Collect(maps.Keys(wanted))})
	return err
}
