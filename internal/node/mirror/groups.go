package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// maxGroups bounds the groups of one mirror.
const maxGroups = 100_000

// sourceGroup is a group as the source lists it.
type sourceGroup struct {
	coordinator string
	isShare     bool
}

// listGroups returns the matching groups that it has found, and an error if there may be others.
func (s *source) listGroups(ctx context.Context, v *view, patterns []string) (groups map[string]sourceGroup, failure error) {
	if len(patterns) == 0 {
		return nil, nil
	}
	groups, failure = map[string]sourceGroup{}, s.checkGroupRights(ctx, v, patterns)
	for _, address := range v.brokers {
		resp, err := ask[*kmsg.ListGroupsResponse](ctx, s, address, &kmsg.ListGroupsRequest{Version: 4})
		if err != nil {
			failure = err
			continue
		}
		failure = cmp.Or(failure, errorOf(resp.ErrorCode))
		for _, g := range resp.Groups {
			if mirrorapi.Matches(patterns, g.Group) {
				groups[g.Group] = sourceGroup{address, g.ProtocolType == "share"}
			}
		}
		if len(groups) > maxGroups {
			return nil, fmt.Errorf("the source has more than %d groups", maxGroups)
		}
	}
	return groups, failure
}

// checkGroupRights asks for one group of each pattern. A list without rights looks like a list without groups.
func (s *source) checkGroupRights(ctx context.Context, v *view, patterns []string) error {
	for _, pattern := range patterns {
		if strings.HasPrefix(pattern, "!") {
			continue
		}
		answers, err := s.fetchOffsets(ctx, v.from, []string{strings.NewReplacer("*", "barnabas-mirror", "?", "x").Replace(pattern)})
		if err != nil {
			return err
		}
		if errorOf(answers[0].ErrorCode) == protocol.ErrGroupAuthorizationFailed {
			return fmt.Errorf("the mirror's user lacks Describe on the groups '%s': grant it, or use --group or --no-groups", pattern)
		}
	}
	return nil
}

func (s *source) fetchOffsets(ctx context.Context, address string, groups []string) ([]kmsg.OffsetFetchResponseGroup, error) {
	req := &kmsg.OffsetFetchRequest{Version: 8}
	for _, name := range groups {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: name})
	}
	resp, err := ask[*kmsg.OffsetFetchResponse](ctx, s, address, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Groups) != len(groups) || slices.ContainsFunc(resp.Groups, func(g kmsg.OffsetFetchResponseGroup) bool { return !slices.Contains(groups, g.Group) }) {
		return nil, errIncomplete
	}
	return resp.Groups, nil
}

func (l *link) groupLoop(ctx context.Context) {
	for ctx.Err() == nil {
		pace.Sleep(ctx, l.interval())
		if v := l.source.view.Load(); v != nil && !l.mirror.Load().Paused {
			l.note("copy the offsets of groups", l.syncGroups(ctx, v, nil))
		}
	}
}

// takesOffsets reports whether a topic's committed offsets follow the source's. They do after a promotion too, because consumers stay
// at the source until its brokers stop.
func (l *link) takesOffsets(t *metadata.Topic, v *view) bool {
	return t.BelongsTo(l.name) && (t.Mirror.State == metadata.Mirroring || t.Mirror.Planned) && v.topics[t.Name] != nil && v.topics[t.Name].TopicID == t.ID
}

// syncGroups copies the offsets of the groups that this broker coordinates, in the given topics or else in all. After an error it goes
// on with the other groups.
func (l *link) syncGroups(ctx context.Context, v *view, only map[string]map[int32]int64) error {
	before := l.Image()
	groups, failure := l.source.listGroups(ctx, v, l.mirror.Load().Groups)
	if len(groups) > 0 {
		failure = cmp.Or(failure, l.EnsureTopic(ctx, group.OffsetsTopic))
	}
	byAddress := map[string][]string{}
	for name, g := range groups {
		if _, code := l.Groups.Partition(name); code == protocol.None && !g.isShare {
			byAddress[g.coordinator] = append(byAddress[g.coordinator], name)
		}
	}
	offsets := map[string][]group.MirroredOffset{}
	for address, names := range byAddress {
		for part := range slices.Chunk(names, 100) {
			answers, err := l.source.fetchOffsets(ctx, address, part)
			if err != nil {
				failure = err
				break
			}
			for _, g := range answers {
				if err := errorOf(g.ErrorCode); err != protocol.ErrGroupIDNotFound {
					failure = cmp.Or(failure, err)
				}
				for _, t := range g.Topics {
					here := before.Topic(t.Topic)
					if !l.takesOffsets(here, v) || only != nil && only[t.Topic] == nil {
						continue
					}
					for _, p := range t.Partitions {
						failure = cmp.Or(failure, errorOf(p.ErrorCode))
						if p.ErrorCode == 0 && p.Offset >= 0 && p.Partition >= 0 && int(p.Partition) < len(here.Mirror.Partitions) {
							offsets[g.Group] = append(offsets[g.Group], group.MirroredOffset{TopicPartition: protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition},
								TopicID: here.ID, Offset: p.Offset, Metadata: text(p.Metadata), SinceMs: here.Mirror.SinceMs, OnlyForward: !here.IsMirror()})
						}
					}
				}
			}
		}
	}
	return cmp.Or(l.commit(ctx, before, offsets, failure == nil && only == nil), failure)
}

// commit lowers offsets of the source to what this cluster has, and commits them. They were read for the topics of the image before.
// isAll says that no group is missing.
func (l *link) commit(ctx context.Context, before *metadata.Image, offsets map[string][]group.MirroredOffset, isAll bool) (failure error) {
	needed := map[protocol.TopicPartition]bool{}
	for _, list := range offsets {
		for _, o := range list {
			if before.Topic(o.Topic).IsMirror() {
				needed[o.TopicPartition] = true
			}
		}
	}
	ends := l.highWatermarks(ctx, before, needed)

	l.committing.Lock()
	defer l.committing.Unlock()
	reports := map[string]mirrorapi.Group{}
	if !isAll {
		maps.Copy(reports, l.groups) // written only with both locks held
	}
	for name, list := range offsets {
		image, report, kept := l.Image(), mirrorapi.Group{Name: name, CopiedMs: l.nowMs()}, list[:0]
		for _, o := range list {
			t := before.Topic(o.Topic)
			end, ok := ends[o.TopicPartition]
			if !t.IsMirror() {
				end, ok = t.Mirror.Partitions[o.Partition].End, true
			}
			if now := image.TopicByID(t.ID); !ok || !now.BelongsTo(l.name) || now.Mirror.Version != t.Mirror.Version || ctx.Err() != nil {
				failure = errors.New("a partition of this cluster has no leader, or has just changed")
				continue
			}
			report.Ahead += max(0, o.Offset-end)
			o.Offset = min(o.Offset, end)
			kept = append(kept, o)
		}
		var err error
		if report.InUse, err = l.Groups.CommitMirrored(name, kept); err == nil && len(kept) == len(list) {
			reports[name] = report
		}
		failure = cmp.Or(failure, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groups = reports
	return failure
}

// lowerOffsets lowers the committed offsets that lie beyond the given ends, in all groups that this broker coordinates. Those groups
// would skip the next records.
func (l *link) lowerOffsets(image *metadata.Image, ends map[string]map[int32]int64) (lowered []string, err error) {
	l.committing.Lock()
	defer l.committing.Unlock()
	limits := map[string][]group.MirroredOffset{}
	for _, o := range l.Groups.CommittedOffsets() {
		if end, ok := ends[o.Topic][o.Partition]; ok && o.Offset > end {
			tp := protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}
			limits[o.Group] = append(limits[o.Group], group.MirroredOffset{TopicPartition: tp, TopicID: image.Topic(o.Topic).ID, Offset: end, IsLimit: true})
			lowered = append(lowered, fmt.Sprintf("the offset of group %s in %v was lowered from %d to %d", o.Group, tp, o.Offset, end))
		}
	}
	for name, list := range limits {
		if _, err := l.Groups.CommitMirrored(name, list); err != nil {
			return nil, err
		}
	}
	return lowered, nil
}
