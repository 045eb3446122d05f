package undelete

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// maxNamedGroups bounds the groups that one broker names as users of a topic.
const maxNamedGroups = 50

// freshImage returns an image that has the caller's last change. Without a controller it returns the present one after a moment.
func (s *Service) freshImage(ctx context.Context) *metadata.Image {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout/2)
	defer cancel()
	image, _ := s.catchUp(ctx)
	return image
}

// confirmImage returns nil if the image has all that was committed before the call.
func (s *Service) confirmImage(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	if err := s.Store.CatchUp(ctx); err != nil {
		return protocol.Errorf(protocol.ErrRequestTimedOut, "Broker %d reaches no controller, so it may have missed a deletion. Try again.", s.NodeID)
	}
	return nil
}

// selectDeleted returns the deleted topics that a question asks for, by id.
func selectDeleted(image *metadata.Image, in adminapi.DeletedTopicsQuestion) map[protocol.UUID]*metadata.DeletedTopic {
	names, selected := slices.Sorted(slices.Values(in.Names)), map[protocol.UUID]*metadata.DeletedTopic{}
	for d := range image.DeletedTopics() {
		if _, isNamed := slices.BinarySearch(names, d.Topic.Name); isNamed || len(names) == 0 {
			selected[d.Topic.ID] = d
		}
	}
	return selected
}

// listPurgeable adds the expired topics to the result of listDeleted. It reads them last, so it misses none that expires in between.
func (s *Service) listPurgeable(ctx context.Context, may adminapi.Filter, in adminapi.DeletedTopicsQuestion) ([]adminapi.DeletedTopic, error) {
	all, err := s.listDeleted(ctx, may, in)
	if err != nil {
		return nil, err
	}
	names := slices.Sorted(slices.Values(in.Names))
	for _, t := range s.Store.Image().ExpiredTopics() {
		_, isNamed := slices.BinarySearch(names, t.Name)
		if (isNamed || len(names) == 0) && may(acl.Describe, acl.Topic(t.Name)) {
			all = append(all, adminapi.DeletedTopic{Name: t.Name, ID: t.ID.String(), IsExpired: true})
		}
	}
	return all, nil
}

// listDeleted takes its figures from the plans, so it promises no file that is gone.
func (s *Service) listDeleted(ctx context.Context, may adminapi.Filter, in adminapi.DeletedTopicsQuestion) (all []adminapi.DeletedTopic, _ error) {
	if err := s.Store.Supports(metadata.Undelete); err != nil {
		return nil, err
	}
	if in.MustBeCurrent {
		if err := s.confirmImage(ctx); err != nil {
			return nil, err
		}
	}
	image := s.freshImage(ctx)
	selected := selectDeleted(image, in)
	if len(selected) == 0 {
		return nil, nil
	}
	reports := askBrokers(ctx, s, adminapi.AllKeptLogs, s.reportAllKeptLogs, in)
	for _, d := range selected {
		t := d.Topic
		if !may(acl.Describe, acl.Topic(t.Name)) {
			continue
		}
		row := adminapi.DeletedTopic{Name: t.Name, ID: t.ID.String(), Partitions: len(t.Partitions), DeletionTimes: d.DeletionTimes,
			IsTiered: d.IsTiered(), HasKeys: t.IsEncrypted() || t.ObjectKey != nil,
			IsLost: d.IsTiered() && image.BucketOwnership().State == metadata.BucketLeft}
		logs := map[int32][]adminapi.KeptLog{}
		for broker, byID := range reports {
			logs[broker] = byID[row.ID]
		}
		for _, p := range planTopic(d, logs).Partitions {
			row.SumOfEnds += p.To
			if !row.IsLost {
				row.Offsets += p.To - p.From
			}
			if !p.IsComplete {
				row.Incomplete++
			}
		}
		all = append(all, row)
	}
	return all, nil
}

func (s *Service) reportAllKeptLogs(ctx context.Context, _ adminapi.Filter, in adminapi.DeletedTopicsQuestion) (map[string][]adminapi.KeptLog, error) {
	selected, byID := selectDeleted(s.freshImage(ctx), in), map[string][]adminapi.KeptLog{}
	s.Logs.EvictKept()
	for _, k := range s.Logs.KeptLogs() {
		if selected[k.TopicID] != nil && s.Logs.HasFiles(k) {
			id := k.TopicID.String()
			byID[id] = append(byID[id], describeKept(k))
		}
	}
	return byID, nil
}

func (s *Service) reportPositions(_ context.Context, may adminapi.Filter, in adminapi.DeletedTopicID) (all []adminapi.KeptPosition, _ error) {
	id, err := parseID(in.ID)
	if err != nil {
		return nil, err
	}
	d := s.Store.Image().DeletedTopic(id)
	if d == nil || !may(acl.Describe, acl.Topic(d.Topic.Name)) {
		return nil, protocol.Errorf(protocol.ErrUnknownTopicID, "No deleted topic has this id.")
	}
	offsets, err := s.Groups.KeptOffsets(d.Topic)
	if err != nil {
		return nil, err
	}
	isShare, wanted := map[string]bool{}, map[protocol.UUID]*metadata.Topic{id: d.Topic}
	for _, p := range s.Shares.PositionsIn(func(id protocol.UUID) *metadata.Topic { return wanted[id] }, peerTimeout) {
		if !isShare[p.Group] {
			isShare[p.Group], offsets[p.Group] = true, slices.Repeat([]int64{-1}, len(d.Topic.Partitions))
		}
		if p.Offset >= 0 && d.Topic.Partition(p.Partition) != nil {
			offsets[p.Group][p.Partition] = p.StartOffset
		}
	}
	for group, list := range offsets {
		if may(acl.Describe, acl.Group(group)) {
			all = append(all, adminapi.KeptPosition{Group: group, IsShare: isShare[group], Offsets: list})
		}
	}
	return all, nil
}

// reportUsers leaves out the topics that do not exist. It works with each metadata store.
func (s *Service) reportUsers(ctx context.Context, may adminapi.Filter, in adminapi.Topics) (map[string]adminapi.TopicUsers, error) {
	image, showsClients := s.Store.Image(), may(acl.Describe, acl.Cluster())
	if showsClients && s.Store.Supports(metadata.Undelete) == nil {
		adminapi.Wait(ctx, func() { image = s.freshImage(ctx) })
	}
	clients, _ := s.Clients.TopicClients(in.Names, time.Now())
	groups, hasRoom := s.Groups.Subscribers(in.Names), s.Logs.HasRoomForKept()
	all := map[string]adminapi.TopicUsers{}
	for name, subscribers := range groups {
		t := image.Topic(name)
		if t == nil {
			continue
		}
		u := adminapi.TopicUsers{IsUndeleted: t.UndeletedEpoch > 0}
		connected := slices.DeleteFunc(clients[name], func(c trafficapi.TopicClient) bool { return !c.IsConnected })
		if showsClients {
			u.Clients, _ = trafficapi.SumTopicClients(connected)
			if creator, isKnown := s.Creators.Load(t.ID); isKnown {
				u.Creator = new(creator.(trafficapi.Creator))
			}
		}
		for _, id := range subscribers {
			if len(u.Groups) < maxNamedGroups && may(acl.Describe, acl.Group(id)) {
				u.Groups = append(u.Groups, id)
			}
		}
		u.HasOthers = len(u.Clients) < len(connected) || len(u.Groups) < len(subscribers)
		if s.Store.Supports(metadata.Undelete) == nil && t.CanBeKept() {
			u.KeptMs = s.Config().Broker().Topics.UndeleteWindow.Milliseconds()
			u.LacksRoom = !hasRoom && slices.ContainsFunc(t.Partitions, func(p *metadata.Partition) bool { return p.HasReplica(s.NodeID) })
		}
		all[name] = u
	}
	return all, nil
}
