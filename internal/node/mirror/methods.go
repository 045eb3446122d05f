package mirror

import (
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Register adds the methods of mirrors. The changes that are listed here are the only ones that a tool can send to the
// controller.
func (s *Service) Register(mux *adminapi.Mux) {
	adminapi.HandlePaged(mux, adminapi.MirrorStatus, s.status)
	adminapi.Handle(mux, adminapi.MirrorTopicStates, s.topicStates)
	adminapi.HandlePaged(mux, adminapi.CheckMirror, command(s, s.check))
	adminapi.Handle(mux, adminapi.PutMirror, command(s, s.put))
	adminapi.Handle(mux, adminapi.ThrottleMirror, command(s, s.throttle))
	adminapi.HandlePaged(mux, adminapi.ListMirror, command(s, s.list))
	adminapi.HandlePaged(mux, adminapi.SyncMirror, command(s, s.syncNow))
	adminapi.Handle(mux, adminapi.ApplyMirrorCuts, command(s, func(ctx context.Context, in mirrorapi.Cuts) (mirrorapi.Report, error) {
		return s.stepForTopics(ctx, mirrorctl.ApplyCuts, in.Topics, in.Cuts)
	}))
	for op, method := range mirrorctl.MirrorChanges {
		adminapi.Handle(mux, method, command(s, func(ctx context.Context, in mirrorapi.Name) (adminapi.None, error) {
			return s.changeForTool(ctx, changeOf(op, in.Mirror, nil))
		}))
	}
	for op, method := range mirrorctl.TopicChanges {
		adminapi.Handle(mux, method, command(s, func(ctx context.Context, in mirrorapi.Topics) (adminapi.None, error) {
			return s.changeForTool(ctx, changeOf(op, in.Mirror, in.Topics))
		}))
	}
	for op, method := range mirrorctl.Steps {
		adminapi.Handle(mux, method, command(s, func(ctx context.Context, in mirrorapi.Topics) (mirrorapi.Report, error) {
			return s.stepForTopics(ctx, op, in, nil)
		}))
	}
}

// command returns the handler of a method that needs a store with mirrors. All its errors get one code, because a code of the
// source must not pass for one of this cluster.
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

func (s *Service) changeForTool(ctx context.Context, c metadata.MirrorChange) (adminapi.None, error) {
	return adminapi.None{}, firstRefusal(s.change(ctx, c))
}

func (s *Service) throttle(ctx context.Context, in mirrorapi.Rate) (adminapi.None, error) {
	c := changeOf(metadata.ThrottleMirror, in.Mirror, nil)
	c.Mirror.BytesPerSecond = in.BytesPerSecond
	return s.changeForTool(ctx, c)
}

func creationOf(d mirrorapi.Definition, validateOnly bool) mirrorctl.Command {
	d.Mirror.Client = d.Login
	return mirrorctl.Command{MirrorChange: metadata.MirrorChange{Op: metadata.PutMirror, Mirror: d.Mirror, ValidateOnly: validateOnly},
		Replace: d.Replace, Reverse: d.Reverse, InClear: d.InClear}
}

func (s *Service) check(ctx context.Context, d mirrorapi.Definition) ([]mirrorapi.Part, error) {
	r, err := s.create(ctx, creationOf(d, true))
	return mirrorapi.Split(r), err
}

// put fails if a topic cannot be copied, because the mirror is then not created.
func (s *Service) put(ctx context.Context, d mirrorapi.Definition) (adminapi.None, error) {
	r, err := s.create(ctx, creationOf(d, false))
	return adminapi.None{}, firstRefusal(r.Skipped, err)
}

func (s *Service) list(ctx context.Context, in mirrorapi.Name) ([]mirrorapi.Part, error) {
	r, err := s.runStep(ctx, mirrorctl.Command{MirrorChange: changeOf(mirrorctl.List, in.Mirror, nil)})
	return mirrorapi.Split(r), err
}

func (s *Service) syncNow(ctx context.Context, in mirrorapi.Name) ([]mirrorapi.Part, error) {
	r, err := s.runStep(ctx, mirrorctl.Command{MirrorChange: changeOf(mirrorctl.Sync, in.Mirror, nil)})
	return mirrorapi.Split(mirrorapi.Report{Mirror: r.Mirror, Skipped: r.Skipped}), err
}

// stepForTopics answers with the topics that the request names. The lists of the whole mirror are left to list, which has pages.
func (s *Service) stepForTopics(ctx context.Context, op metadata.MirrorOp, in mirrorapi.Topics,
	cuts map[string]map[int32]mirrorapi.Cut) (mirrorapi.Report, error) {
	if len(in.Topics) == 0 {
		return mirrorapi.Report{}, fmt.Errorf("the step '%s' names no topic", op)
	}
	r, err := s.runStep(ctx, mirrorctl.Command{MirrorChange: changeOf(op, in.Mirror, in.Topics), Cuts: cuts})
	r.GroupStates, r.Skipped = nil, nil
	return r, err
}

// topicStates leaves out the topics that have never been mirrors.
func (s *Service) topicStates(_ context.Context, _ adminapi.Filter, in adminapi.Topics) (map[string]mirrorapi.TopicState, error) {
	image, states := s.Image(), map[string]mirrorapi.TopicState{}
	for _, name := range in.Names {
		if t := image.Topic(name); t != nil && t.Mirror != nil {
			states[name] = mirrorapi.TopicState{State: t.Mirror.State, OwnEpoch: t.Mirror.Partitions[0].OwnEpoch}
		}
	}
	return states, nil
}
