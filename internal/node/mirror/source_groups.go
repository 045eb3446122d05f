package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxGroups bounds the groups of one mirror.
	maxGroups = 100_000
	// groupsInRequest is the number of groups whose offsets one request asks for.
	groupsInRequest = 100
	// These bound the settings of one group.
	maxGroupSettings, maxGroupSettingBytes = 50, 300
)

// sourceGroup is a group as the source lists it.
type sourceGroup struct {
	coordinator  string
	protocolType string
	isUnlisted   bool // only an earlier round has listed it, so it may be gone
}

// shareProtocol is the protocol type of a share group.
const shareProtocol = "share"

func (g sourceGroup) isShare() bool { return g.protocolType == shareProtocol }

// sourceOffset is a committed offset, or the start offset of a share group.
type sourceOffset struct {
	protocol.TopicPartition
	offset   int64
	metadata string
	isDone   bool // a share group has finished all records, although its start offset may lie before some
}

// listGroups returns the matching groups that it has found, and an error if there may be others.
//
// Each broker of the source lists the groups that it coordinates, so no FindCoordinator is needed.
func (s *source) listGroups(ctx context.Context, v *view,
	patterns []string) (groups map[string]sourceGroup, failure error) {
	if len(patterns) == 0 {
		return nil, nil
	}
	groups = map[string]sourceGroup{}
	failure = s.checkGroupPermissions(ctx, v, patterns)
	for _, address := range v.brokers {
		resp, err := ask[*kmsg.ListGroupsResponse](ctx, s, address, &kmsg.ListGroupsRequest{Version: 4})
		if err != nil {
			failure = err
			continue
		}
		if failure == nil {
			failure = errorOf(resp.ErrorCode)
		}
		for _, g := range resp.Groups {
			if mirrorapi.Matches(patterns, g.Group) {
				groups[g.Group] = sourceGroup{coordinator: address, protocolType: g.ProtocolType}
			}
		}
		if len(groups) > maxGroups {
			return nil, fmt.Errorf("the source has more than %d groups", maxGroups)
		}
	}
	return groups, failure
}

// findGroups asks where the coordinators of groups are (KIP-699). It leaves out the groups that the mirror's user may no
// longer see.
func (s *source) findGroups(ctx context.Context, v *view, names []string) (addresses map[string]string, err error) {
	responses, err := askInParts(ctx, names, groupsInRequest,
		func(ctx context.Context, part []string) (map[string]kmsg.FindCoordinatorResponseCoordinator, error) {
			req := &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: part}
			resp, err := ask[*kmsg.FindCoordinatorResponse](ctx, s, v.from, req)
			if err != nil {
				return nil, err
			}
			all := map[string]kmsg.FindCoordinatorResponseCoordinator{}
			for _, c := range resp.Coordinators {
				all[c.Key] = c
			}
			return all, nil
		})
	if err != nil {
		return nil, err
	}
	addresses = map[string]string{}
	for _, name := range names {
		c, ok := responses[name]
		if errors.Is(errorOf(c.ErrorCode), protocol.ErrGroupAuthorizationFailed) {
			continue
		}
		if !ok || c.ErrorCode != 0 || v.brokers[c.NodeID] == "" {
			return nil, protocol.ErrCoordinatorNotAvailable
		}
		addresses[name] = v.brokers[c.NodeID]
	}
	return addresses, nil
}

// hiddenGroups says that the source denies access to the groups of a pattern. The text goes into the status unfiltered, so only
// the plan adds the pattern.
type hiddenGroups struct{ pattern string }

func (*hiddenGroups) Error() string {
	return "the mirror's user lacks Describe on the groups of a pattern: grant it, or choose others with --group"
}

// checkGroupPermissions asks for one group of each pattern. A list without permissions looks like a list without groups.
//
// The group need not exist: the source checks the permission before it looks for the group. A permission on only some groups of a
// pattern cannot be found in this way.
func (s *source) checkGroupPermissions(ctx context.Context, v *view, patterns []string) error {
	for _, pattern := range patterns {
		if strings.HasPrefix(pattern, "!") {
			continue
		}
		example := strings.NewReplacer("*", "barnabas-mirror", "?", "x").Replace(pattern)
		responses, err := s.fetchOffsets(ctx, v.from, []string{example})
		if err != nil {
			return err
		}
		if errors.Is(responses[example].err, protocol.ErrGroupAuthorizationFailed) {
			return &hiddenGroups{pattern}
		}
	}
	return nil
}

// groupResponse is what the source says of one group. With an error, offsets may be missing.
type groupResponse struct {
	offsets []sourceOffset
	err     error
}

func (a *groupResponse) add(o sourceOffset, code int16) {
	if code != 0 {
		a.err = errorOf(code)
	} else if o.offset >= 0 && o.Partition >= 0 {
		a.offsets = append(a.offsets, o)
	}
}

// readOffsets returns the offsets of groups. After an error it goes on with the other groups.
//
// A group without a response is missing from the result. It keeps its older offsets here, which is safe.
func (s *source) readOffsets(ctx context.Context, v *view,
	groups map[string]sourceGroup) (offsets map[string][]sourceOffset, failure error) {
	type kind struct {
		address string
		isShare bool
	}
	byKind := map[kind][]string{}
	for name, g := range groups {
		k := kind{g.coordinator, g.isShare()}
		byKind[k] = append(byKind[k], name)
	}
	offsets = map[string][]sourceOffset{}
	for k, names := range byKind {
		fetch := func(ctx context.Context, part []string) (map[string]groupResponse, error) {
			if k.isShare {
				return s.readShareOffsets(ctx, v, k.address, part)
			}
			return s.fetchOffsets(ctx, k.address, part)
		}
		responses, err := askInParts(ctx, names, groupsInRequest, fetch)
		failure = cmp.Or(failure, err)
		for _, name := range names {
			a, ok := responses[name]
			if !ok {
				failure = cmp.Or(failure, errIncomplete)
				continue
			}
			if !errors.Is(a.err, protocol.ErrGroupIDNotFound) { // it was deleted after it was listed
				failure = cmp.Or(failure, a.err)
			}
			offsets[name] = a.offsets
		}
	}
	return offsets, failure
}

// askInParts asks one broker about many names, with a few requests at a time, since each costs a round trip. It stops
// at the first error, and returns the responses that it has got for these names.
func askInParts[T any](ctx context.Context, names []string, size int,
	ask func(context.Context, []string) (map[string]T, error)) (map[string]T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var mu sync.Mutex
	all, parts := map[string]T{}, slices.Collect(slices.Chunk(names, size))
	inParallel(len(parts), maxIdle, func(i int) {
		if ctx.Err() != nil {
			return
		}
		responses, err := ask(ctx, parts[i])
		if err != nil {
			cancel(err)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, name := range parts[i] {
			if a, ok := responses[name]; ok {
				all[name] = a
			}
		}
	})
	return all, context.Cause(ctx)
}

// fetchOffsets asks for all committed offsets of consumer groups (KIP-709). It does not ask for stable offsets: a job
// that is always in a transaction would never get a response, and its last committed offsets are what counts.
func (s *source) fetchOffsets(ctx context.Context, address string, groups []string) (map[string]groupResponse, error) {
	req := &kmsg.OffsetFetchRequest{Version: 8}
	for _, name := range groups {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: name})
	}
	resp, err := ask[*kmsg.OffsetFetchResponse](ctx, s, address, req)
	if err != nil {
		return nil, err
	}
	responses := map[string]groupResponse{}
	for _, g := range resp.Groups {
		a := groupResponse{err: errorOf(g.ErrorCode)}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				tp := protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				a.add(sourceOffset{TopicPartition: tp, offset: p.Offset, metadata: text(p.Metadata)}, p.ErrorCode)
			}
		}
		responses[g.Group] = a
	}
	return responses, nil
}

// readShareOffsets returns the offsets at which share groups go on (KIP-932).
//
// The stored start offset is the one from before the last acknowledgement, so it lies before finished records even in
// an idle group. A lag of 0 (KIP-1226) says that all are finished. The group then goes on at the partition's end, if
// that was listed before the lag was asked for. With any other lag, the finished records need not be the first ones,
// and are delivered again.
func (s *source) readShareOffsets(ctx context.Context, v *view, address string,
	groups []string) (map[string]groupResponse, error) {
	responses, err := s.fetchShareOffsets(ctx, address, groups)
	leaders := map[protocol.TopicPartition]leader{}
	for _, a := range responses {
		for _, o := range a.offsets {
			if !o.isDone || v.topics[o.Topic] == nil {
				continue
			}
			if at, err := v.leaderByName(o.Topic, o.Partition); err == nil {
				leaders[o.TopicPartition] = at
			}
		}
	}
	if len(leaders) == 0 {
		return responses, err
	}
	ends, _ := s.listOffsets(ctx, leaders, log.TimestampLatest, readCommitted) // without an end, the start offset stays
	responses, err = s.fetchShareOffsets(ctx, address, groups)
	for _, a := range responses {
		for i, o := range a.offsets {
			if o.isDone {
				a.offsets[i].offset = max(o.offset, ends[o.TopicPartition].Offset)
			}
		}
	}
	return responses, err
}

// fetchShareOffsets asks for the stored start offsets of share groups.
func (s *source) fetchShareOffsets(ctx context.Context, address string,
	groups []string) (map[string]groupResponse, error) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1}
	for _, name := range groups {
		req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name})
	}
	resp, err := ask[*kmsg.DescribeShareGroupOffsetsResponse](ctx, s, address, req)
	if err != nil {
		return nil, err
	}
	responses := map[string]groupResponse{}
	for _, g := range resp.Groups {
		a := groupResponse{err: errorOf(g.ErrorCode)}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				tp := protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				a.add(sourceOffset{TopicPartition: tp, offset: p.StartOffset, isDone: p.Lag == 0}, p.ErrorCode)
			}
		}
		responses[g.GroupID] = a
	}
	return responses, nil
}

// describeGroups returns the own settings of groups. A source that has no such settings responds with errors, which are
// left out.
func (s *source) describeGroups(ctx context.Context, address string, names []string) (map[string]described, error) {
	return askInParts(ctx, names, resourcesInRequest, func(ctx context.Context, part []string) (map[string]described, error) {
		all, req := map[string]described{}, &kmsg.DescribeConfigsRequest{Version: 4}
		for _, name := range part {
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name})
			all[name] = described{}
		}
		resp, err := ask[*kmsg.DescribeConfigsResponse](ctx, s, address, req)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			all[r.ResourceName] = groupSettingsOf(r)
		}
		return all, nil
	})
}

// groupSettingsOf takes only what the group itself sets. The defaults belong to each cluster.
func groupSettingsOf(r kmsg.DescribeConfigsResponseResource) described {
	if err := errorOf(r.ErrorCode); errors.Is(err, protocol.ErrGroupAuthorizationFailed) {
		return described{err: err}
	}
	d := described{settings: map[string]string{}}
	for _, c := range r.Configs {
		isOwn := c.Source == kmsg.ConfigSourceGroupConfig && c.Value != nil
		switch {
		case !isOwn || len(d.settings)+len(d.left) >= maxGroupSettings:
		case isCopiedSetting(config.ScopeGroup, c.Name, *c.Value, isOwn) && len(c.Name)+len(*c.Value) <= maxGroupSettingBytes:
			d.settings[c.Name] = *c.Value
		default:
			d.left = append(d.left, fmt.Sprintf("%.100s", c.Name))
		}
	}
	return d
}

// settingsNote says which settings of a group are not copied, or returns "".
func settingsNote(d described) string {
	switch {
	case d.err != nil:
		return "its settings are not copied: the mirror's user lacks DescribeConfigs on it"
	case len(d.left) > 0:
		return "these settings are not copied: " + strings.Join(d.left, ", ")
	}
	return ""
}
