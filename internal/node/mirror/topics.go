package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// maxTopicSettingBytes bounds the value of a copied setting.
const maxTopicSettingBytes = 100

// topicKeys returns the settings of topics that have one of the rules.
func topicKeys(rules ...config.MirrorRule) (names []string) {
	for _, k := range config.Keys(config.ScopeTopic) {
		if slices.Contains(rules, k.Mirror) {
			names = append(names, k.Name)
		}
	}
	return names
}

// isCopiedSetting applies the rule of a setting. isOwn says that the topic or the group sets it. An unknown key is not copied.
func isCopiedSetting(scope config.Scope, name, value string, isOwn bool) bool {
	k := config.Lookup(scope, name)
	switch {
	case k == nil:
		return false
	case k.Mirror == config.MirrorIfSet:
		return isOwn
	case k.Mirror == config.MirrorIfTrue:
		return metadata.IsTrue(value)
	}
	return k.Mirror == config.MirrorAlways
}

// described has the settings of a topic or a group of the source that a mirror copies.
type described struct {
	settings map[string]string
	left     []string // its own keys that are not copied
	err      error
}

// topicStates asks whether the source has taken topics over. Apache Kafka has no such states.
func (s *source) topicStates(ctx context.Context, address string,
	names []string) (map[string]mirrorapi.TopicState, error) {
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

var errLongResponse = errors.New("the response of the source is too long")

// sourceBroker calls methods of package adminapi at a broker of the source.
type sourceBroker struct {
	source  *source
	address string
}

// Request implements kmsg.Requestor. The source is not trusted, so the JSON of its response must be short.
func (b sourceBroker) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := ask[*protocol.AdminResponse](ctx, b.source, b.address, req)
	if err == nil && len(resp.Body) > adminapi.PageBytes {
		return nil, errLongResponse
	}
	return resp, err
}

// describeTopics asks for the given keys, or for all.
func (s *source) describeTopics(ctx context.Context, address string, names []string,
	keys ...string) (map[string]described, error) {
	all := map[string]described{}
	for part := range slices.Chunk(names, resourcesInRequest) {
		req := &kmsg.DescribeConfigsRequest{Version: 4}
		for _, name := range part {
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
					ConfigNames: keys})
			all[name] = described{err: errIncomplete}
		}
		resp, err := ask[*kmsg.DescribeConfigsResponse](ctx, s, address, req)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			all[r.ResourceName] = topicSettingsOf(r)
		}
	}
	return all, nil
}

// topicSettingsOf sorts the settings of a topic into those that are copied, and those that the plan names as left out.
func topicSettingsOf(r kmsg.DescribeConfigsResponseResource) described {
	d := described{settings: map[string]string{}, err: errorOf(r.ErrorCode)}
	for _, c := range r.Configs {
		value, isOwn := text(c.Value), c.Source == kmsg.ConfigSourceDynamicTopicConfig
		isCopied := isCopiedSetting(config.ScopeTopic, c.Name, value, isOwn)
		switch {
		case c.Value == nil:
		case isCopied && len(value) > maxTopicSettingBytes:
			d.err = fmt.Errorf("the value of %s is too long", c.Name)
		case isCopied:
			d.settings[c.Name] = value
		case isOwn:
			d.left = append(d.left, c.Name)
		}
	}
	return d
}

// isTrusted reports whether this broker acts on the content of a topic, or on that of one whose name collides with it.
//
// A source that could fill such a topic would decide for this cluster.
func (s *Service) isTrusted(topic string) bool {
	collides := func(name string) bool {
		return strings.ReplaceAll(name, ".", "_") == strings.ReplaceAll(topic, ".", "_")
	}
	return topic == metadata.SchemasTopic ||
		slices.ContainsFunc(s.Config().Broker().Authorization.ProtectedTopics, collides)
}

// topicChange returns the change that makes a topic like the source's.
//
// The topic gets the source's id, because clients that are switched know it by that. It gets the lowest number of
// replicas among the source's partitions.
func (s *Service) topicChange(v *view, name string, d described) (metadata.MirrorTopicChange, error) {
	theirs := v.topics[name]
	change := metadata.MirrorTopicChange{Name: name, ID: theirs.TopicID,
		Partitions: int32(len(theirs.Partitions)), Settings: d.settings}
	replicas := maxSourceBrokers
	for _, p := range theirs.Partitions {
		replicas = min(replicas, len(p.Replicas)) // a partition has more while it moves
	}
	change.Replicas = int16(replicas)
	switch {
	case s.isTrusted(name) && name != metadata.SchemasTopic:
		return change, errors.New("this cluster keeps that name for its own use")
	case d.err != nil:
		return change, fmt.Errorf("its settings cannot be read, which needs DescribeConfigs: %w", d.err)
	}
	return change, nil
}

// syncTopics creates new topics and partitions. withSettings says that it also compares the settings of the other
// topics. It returns why it has skipped topics, and publishes that for the status.
//
// It never deletes a topic and never removes a partition. The controller compares the settings with those that the
// source had before, so a setting that an operator has changed here stays.
func (l *link) syncTopics(ctx context.Context, v *view, withSettings bool) (skipped map[string]string, err error) {
	image := l.image.Load()
	m := image.Mirror(l.name)
	names := l.topicsToSync(image, v, withSettings)
	descriptions, err := l.source.describeTopics(ctx, v.from, names,
		topicKeys(config.MirrorAlways, config.MirrorIfSet, config.MirrorIfTrue)...)
	if err != nil {
		return nil, err
	}

	// Only topics that differ are sent, so a round without news writes nothing to the metadata.
	skipped = map[string]string{}
	c := changeOf(metadata.SyncTopics, l.name, nil)
	for _, name := range names {
		change, err := l.topicChange(v, name, descriptions[name])
		if err != nil {
			skipped[name] = describe(err)
			continue
		}
		t := image.Topic(name)
		if t == nil {
			change.Values = leaderEpochsOf(v.topics[name])
		}
		isAlike := t.BelongsTo(l.name) && int(change.Partitions) <= len(t.Partitions) &&
			maps.Equal(change.Settings, t.Mirror.Settings)
		if !isAlike {
			change.DefaultKeys = l.defaultKeys(t)
			c.Topics = append(c.Topics, change)
		}
	}
	if len(c.Topics) > 0 || m.Barrier > 0 { // any change lets the controller remove the barrier
		rejected, err := l.copyTopics(ctx, c)
		if err != nil {
			return nil, err
		}
		maps.Copy(skipped, rejected)
	}
	l.setSkipped(skipped)
	return skipped, nil
}

// defaultKeys returns metadata.MirrorTopicChange.DefaultKeys for a topic, which may be nil. The controller does not know the
// defaults of brokers.
func (s *Service) defaultKeys(t *metadata.Topic) []string {
	if !t.IsMirror() {
		return nil
	}
	return slices.DeleteFunc(sortedKeys(t.Mirror.Settings), func(key string) bool {
		value, _ := s.Config().TopicDefault(key)
		return value != t.Mirror.Settings[key]
	})
}

// leaderEpochsOf returns the leader epochs of those partitions that have had an election.
func leaderEpochsOf(t *kmsg.MetadataResponseTopic) map[int32]int64 {
	epochs := map[int32]int64{}
	for _, p := range t.Partitions {
		if p.LeaderEpoch > 0 {
			epochs[p.Partition] = int64(p.LeaderEpoch)
		}
	}
	return epochs
}

// topicsToSync returns the topics of the source that are missing here, and those that may have to change.
//
// A topic that was skipped is tried again in each round, so that the mirror goes on as soon as its cause is fixed.
func (l *link) topicsToSync(image *metadata.Image, v *view, withSettings bool) []string {
	m := image.Mirror(l.name)
	l.mu.Lock()
	skipped := l.skipped
	l.mu.Unlock()
	names := slices.DeleteFunc(chooseTopics(m, v), func(name string) bool {
		t := image.Topic(name)
		return t.BelongsTo(l.name) || !willGetRecords(m, t, v, name)
	})
	for _, t := range topicsOf(image, l.name) {
		theirs := v.topics[t.Name]
		if theirs == nil || t.Mirror.State != metadata.Mirroring {
			continue
		}
		hasGrown := len(theirs.Partitions) > len(t.Partitions)
		if withSettings || hasGrown || skipped[t.Name] != "" {
			names = append(names, t.Name)
		}
	}
	return names
}

func (l *link) setSkipped(skipped map[string]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.skipped = skipped
}

// watchPromoted reports records that the source has got after a promotion. A source that does not respond is no problem
// any more.
//
// A producer that was forgotten at the source gets acknowledgements there, and nothing copies its records any more.
func (l *link) watchPromoted(ctx context.Context, v *view) {
	image, leaders := l.image.Load(), map[protocol.TopicPartition]leader{}
	for _, t := range topicsOf(image, l.name) {
		isWatched := !t.IsMirror() && t.Mirror.Planned && t.Mirror.Reason == ""
		if !isWatched || v.topics[t.Name] == nil {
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
		if from, isLate := lateRecordsFrom(t, tp.Partition, ends[tp]); isLate {
			reason := fmt.Sprintf("in partition %d, the source has got records from offset %d on after the promotion",
				tp.Partition, from)
			late[tp.Topic] = metadata.MirrorTopicChange{Name: tp.Topic, Version: t.Mirror.Version, Reason: reason}
		}
	}
	_ = l.changeTopics(ctx, metadata.NoteLateWrite, slices.Collect(maps.Values(late))) // the next round tries again
}

// lateRecordsFrom reports whether the source has records that a switched partition lacks, and where they begin. end is
// the source's high watermark.
func lateRecordsFrom(t *metadata.Topic, n int32, end listedOffset) (from int64, isLate bool) {
	p := metadata.PartitionMirror{OwnEpoch: math.MaxInt32} // for a partition that only the source has added
	if int(n) < len(t.Mirror.Partitions) {
		p = t.Mirror.Partitions[n]
	} else if t.Partition(n) != nil {
		return 0, false
	}
	// Records with this cluster's epochs have come over a mirror in the other direction.
	return p.End, end.Offset > p.End && end.LeaderEpoch < p.OwnEpoch
}
