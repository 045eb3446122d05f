package mirrorctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// PlanPromotion compares the topics that match the patterns, or all, with the source.
func (c *Client) PlanPromotion(ctx context.Context, patterns []string) (mirrorapi.Report, error) {
	r, err := c.list(ctx, patterns)
	if err != nil {
		return r, err
	}
	for _, t := range r.TopicStates {
		switch {
		case t.State == metadata.MirrorFailed:
			return r, differs(t)
		case t.State == metadata.MirrorStopping && !t.Planned:
			return r, finalError{fmt.Errorf("a failover of %s has begun: finish it with `barnabas mirror failover`", t.Name)}
		case t.State == metadata.Mirroring && r.Paused:
			return r, finalError{errors.New("the mirror is paused: use `barnabas mirror resume`")}
		}
	}
	compared, err := c.step(ctx, commandFor(Compare, r.In(metadata.Mirroring), nil))
	r.TopicStates, r.Notes = append(compared.TopicStates, r.In(metadata.MirrorStopping)...), compared.Notes
	return r, err
}

// Promote waits until the topics are equal to the source's and have not changed for the time quiet. It then makes them writable.
func (c *Client) Promote(ctx context.Context, patterns []string, quiet time.Duration) (r mirrorapi.Report, err error) {
	compare := func() (mirrorapi.Report, error) {
		r, err := c.PlanPromotion(ctx, patterns)
		return r, cmp.Or(err, r.FirstProblem())
	}
	err = c.retry(ctx, func() error {
		before, err := compare()
		if r = before; err != nil || r.Closed && len(r.TopicStates) == 0 {
			return err
		}
		// The offsets are copied once before the stop, so that a lack of rights shows while the topics still follow the source.
		ends := commandFor(CopyOffsets, before.In(metadata.Mirroring), endOf)
		if _, err := c.step(ctx, ends); err != nil {
			return err
		}
		if err := cmp.Or(pace.Sleep(ctx, quiet), c.sync(ctx, patterns)); err != nil {
			return err
		}
		if r, err = compare(); err != nil {
			return err
		}
		if !reflect.DeepEqual(ends, commandFor(CopyOffsets, r.In(metadata.Mirroring), endOf)) {
			return errors.New("the source still takes records")
		}
		return c.change(ctx, commandFor(metadata.PromoteTopics, r.In(metadata.Mirroring), endOf))
	})
	if err == nil {
		err = c.retry(ctx, func() error { return c.closeIfAll(ctx, patterns) })
	}
	if err == nil {
		err = c.retry(ctx, func() error { return c.open(ctx, patterns, CopyOffsets, &r) })
	}
	return r, err
}

func differs(t mirrorapi.Topic) error {
	return finalError{fmt.Errorf("%s differs from the source (%s): use `barnabas mirror recopy` or `barnabas mirror failover`", t.Name, t.Reason)}
}

func endOf(p mirrorapi.Partition) int64 { return p.End }

// PlanFailover says what the topics have, and which transactions are open. It does not ask the source.
func (c *Client) PlanFailover(ctx context.Context, patterns []string) (mirrorapi.Report, error) {
	r, err := c.list(ctx, patterns)
	if err != nil {
		return r, err
	}
	inspected, err := c.step(ctx, commandFor(Inspect, r.In(metadata.Mirroring, metadata.MirrorFailed, metadata.MirrorStopping), nil))
	r.TopicStates = inspected.TopicStates
	return r, err
}

// Failover makes the topics writable as they are. The report has the transactions that it has aborted.
func (c *Client) Failover(ctx context.Context, patterns []string) (r mirrorapi.Report, err error) {
	err = c.retry(ctx, func() error {
		if err := c.closeIfAll(ctx, patterns); err != nil {
			return err
		}
		if r, err = c.list(ctx, patterns); err != nil {
			return err
		}
		topics := slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool {
			return t.State == metadata.MirrorStopped || t.State == metadata.MirrorStopping && !t.Planned
		})
		if err := c.change(ctx, commandFor(metadata.FailOverTopics, topics, nil)); err != nil {
			return err
		}
		r, err = c.PlanFailover(ctx, patterns)
		return err
	})
	if err == nil {
		err = c.retry(ctx, func() error { return c.open(ctx, patterns, LowerOffsets, &r) })
	}
	return r, err
}

func (c *Client) closeIfAll(ctx context.Context, patterns []string) (err error) {
	if len(patterns) == 0 {
		_, err = c.Send(ctx, commandFor(metadata.CloseMirror, nil, nil))
	}
	return err
}

// open makes stopping topics writable, once no transaction is open in them and no committed offset lies beyond their copied batches.
func (c *Client) open(ctx context.Context, patterns []string, offsetsStep metadata.MirrorOp, result *mirrorapi.Report) error {
	r, err := c.list(ctx, patterns)
	if err != nil {
		return err
	}
	settled, err := c.step(ctx, commandFor(Settle, r.In(metadata.MirrorStopping), nil))
	if err = cmp.Or(err, settled.FirstProblem()); err != nil {
		return err
	}
	groups, err := c.step(ctx, commandFor(offsetsStep, settled.TopicStates, endOf))
	if result.Notes = append(result.Notes, groups.Notes...); err != nil {
		return err
	}
	if offsetsStep == CopyOffsets {
		copied, err := c.list(ctx, nil)
		if err != nil {
			return err
		}
		result.GroupStates = copied.GroupStates
	}
	if err := c.change(ctx, commandFor(metadata.OpenTopics, settled.TopicStates, endOf)); err != nil {
		return err
	}
	if failed := r.In(metadata.MirrorFailed); len(failed) > 0 {
		if offsetsStep == CopyOffsets {
			result.TopicStates = failed // the result of the comparison no longer holds
		}
		return differs(failed[0])
	}
	if late := r.In(metadata.Mirroring); len(late) > 0 {
		return finalError{fmt.Errorf("%s was created while the command ran, and is still a mirror: run the command again", late[0].Name)}
	}
	return nil
}
