package mirror

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// probeTimeout limits how long a failover waits for an unreachable source.
const probeTimeout = 2 * time.Second

// Register adds the methods of mirrors. The changes that are listed here are the only ones that a tool can send to the
// controller.
func (s *Service) Register(mux *adminapi.Mux) {
	adminapi.HandlePaged(mux, adminapi.MirrorStatus, s.status)
	adminapi.Handle(mux, adminapi.MirrorTopicStates, s.topicStates)
	adminapi.Handle(mux, adminapi.MirrorOffsetsAge, command(s, s.offsetsAgeOf))
	adminapi.Handle(mux, adminapi.MirrorPeerOffsetsAge, command(s, s.offsetsAgeOf))
	adminapi.HandlePaged(mux, adminapi.MirrorPeerSkips, command(s, s.skipsOf))
	adminapi.HandlePaged(mux, adminapi.CheckMirror, command(s, s.check))
	adminapi.Handle(mux, adminapi.PutMirror, command(s, s.put))
	adminapi.Handle(mux, adminapi.ProbeMirror, command(s, s.probe))
	adminapi.HandlePaged(mux, adminapi.ListMirror, command(s, s.list))
	adminapi.HandlePaged(mux, adminapi.SyncMirror, command(s, s.syncNow))
	adminapi.HandlePaged(mux, adminapi.InspectMirrorGroups, command(s, s.groupsAtEnds))
	adminapi.HandlePaged(mux, adminapi.CompareMirrorSites, command(s, s.compareSites))
	adminapi.Handle(mux, adminapi.ApplyMirrorTruncations, command(s, s.applyTruncations))
	for op, method := range mirrorctl.MirrorChanges {
		adminapi.Handle(mux, method, command(s, func(ctx context.Context, in mirrorapi.Name) (adminapi.None, error) {
			return s.changeForTool(ctx, changeOf(op, in.Mirror, nil))
		}))
	}
	for op, method := range mirrorctl.TopicChanges {
		adminapi.Handle(mux, method, command(s, func(ctx context.Context, in mirrorapi.Topics) (adminapi.None, error) {
			c := changeOf(op, in.Mirror, in.Topics)
			c.Command = in.Command
			return s.changeForTool(ctx, c)
		}))
	}
	for op, method := range mirrorctl.Steps {
		adminapi.Handle(mux, method, command(s, func(ctx context.Context, in mirrorapi.Topics) (mirrorapi.Report, error) {
			return s.runStep(ctx, op, mirrorapi.Truncations{Topics: in})
		}))
	}
}

// command returns the handler of a method that needs a store with mirrors. All its errors get one code, because a code
// of the source must not pass for one of this cluster.
func command[In, Out any](s *Service, run func(context.Context, In) (Out, error)) adminapi.Handler[In, Out] {
	return func(ctx context.Context, _ adminapi.Filter, in In) (out Out, err error) {
		err = s.Metadata.Supports(metadata.Mirrors)
		if err == nil {
			out, err = run(ctx, in)
		}
		if err != nil {
			return out, protocol.Errorf(protocol.ErrInvalidRequest, "%s", describe(err))
		}
		return out, nil
	}
}

func changeOf(op metadata.MirrorOp, mirror string, topics []metadata.MirrorTopicChange) metadata.MirrorChange {
	return metadata.MirrorChange{Op: op, Mirror: metadata.Mirror{Name: mirror}, Topics: topics}
}

// changeForTool fails if the controller rejects a topic. The other topics of the change are changed all the same.
func (s *Service) changeForTool(ctx context.Context, c metadata.MirrorChange) (adminapi.None, error) {
	return adminapi.None{}, firstRejection(s.change(ctx, c))
}

func (s *Service) applyTruncations(ctx context.Context, in mirrorapi.Truncations) (mirrorapi.Report, error) {
	return s.runStep(ctx, mirrorctl.ApplyTruncations, in)
}

// check returns the plan of a mirror.
func (s *Service) check(ctx context.Context, d mirrorapi.Definition) ([]mirrorapi.Part, error) {
	r, err := s.create(ctx, d, true)
	return mirrorapi.Split(r), err
}

// put fails if a topic cannot be copied, because the mirror is then not created.
func (s *Service) put(ctx context.Context, d mirrorapi.Definition) (adminapi.None, error) {
	r, err := s.create(ctx, d, false)
	return adminapi.None{}, firstRejection(r.Skipped, err)
}

// list returns this broker's view with all names. Its caller may change mirrors, so nothing is hidden from it.
func (s *Service) list(_ context.Context, in mirrorapi.Name) ([]mirrorapi.Part, error) {
	l, image, err := s.existingLink(in.Mirror)
	if err != nil {
		return nil, err
	}
	r := l.fullReport(image)
	r.AddACLProblems(closedResources(image, &r.Mirror)...)
	return mirrorapi.Split(r), nil
}

// syncNow does the work of the broker in charge at once, and returns the topics that it has skipped.
func (s *Service) syncNow(ctx context.Context, in mirrorapi.Name) ([]mirrorapi.Part, error) {
	st, err := s.beginStep(mirrorapi.Topics{Mirror: in.Mirror})
	if err != nil {
		return nil, err
	}
	v, err := st.refreshView(ctx)
	if err != nil {
		return nil, err
	}
	if st.report.Skipped, err = st.syncTopics(ctx, v, true); err != nil {
		return nil, err
	}
	return mirrorapi.Split(st.report), st.syncACLs(ctx, v)
}

// probe reports whether the source is reachable now.
func (s *Service) probe(ctx context.Context, in mirrorapi.Name) (bool, error) {
	l, _, err := s.existingLink(in.Mirror)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return l.source.isReachable(ctx), nil
}

func (s *Service) offsetsAgeOf(_ context.Context, in mirrorapi.Name) (mirrorapi.OffsetsAge, error) {
	l, _, err := s.existingLink(in.Mirror)
	if err != nil {
		return mirrorapi.OffsetsAge{}, err
	}
	return l.offsetsAge(), nil
}

func (s *Service) skipsOf(_ context.Context, in mirrorapi.SkipsQuestion) ([]mirrorapi.Skip, error) {
	l, _, err := s.existingLink(in.Mirror)
	if err != nil {
		return nil, err
	}
	return l.skips(in), nil
}

// groupsAtEnds serves the plan of a failover. The values of the request are the ends of the partitions.
func (s *Service) groupsAtEnds(_ context.Context, in mirrorapi.Topics) ([]mirrorapi.Group, error) {
	st, err := s.beginStep(in)
	if err != nil {
		return nil, err
	}
	return st.inspectGroups(st.image, st.values), nil
}

// topicStates leaves out the topics that have never been mirrors.
func (s *Service) topicStates(_ context.Context, _ adminapi.Filter,
	in adminapi.Topics) (map[string]mirrorapi.TopicState, error) {
	image, states := s.Metadata.Image(), map[string]mirrorapi.TopicState{}
	for _, name := range in.Names {
		t := image.Topic(name)
		if t == nil || t.Mirror == nil {
			continue
		}
		state := mirrorapi.TopicState{State: t.Mirror.State, OwnEpoch: t.Mirror.Partitions[0].OwnEpoch, FirstAborted: map[int32]int64{}}
		if m := image.Mirror(t.Mirror.Mirror); m != nil && t.IsMirror() {
			state.SourceCluster = m.SourceCluster
		}
		for _, end := range endsOf(t) {
			state.Ends = append(state.Ends, end.Offset)
			if end.Aborted > 0 {
				state.FirstAborted[end.Partition] = end.FirstAborted
			}
		}
		states[name] = state
	}
	return states, nil
}
