package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A drained broker is one whose replicas `cluster drain` has moved away. The cluster lists these brokers in a cluster-wide
// dynamic setting. Without the list, a drained broker would look like the best destination when the next broker is drained,
// because it is empty.

// updateDrainedList adds brokers to the cluster's list of drained brokers, or removes them from it, depending on op. It returns false
// if the cluster cannot keep such a list.
func (a *admin) updateDrainedList(ctx context.Context, op kmsg.IncrementalAlterConfigOp, ids []int32) (bool, error) {
	value := ops.JoinIDs(ids, ",")
	err := a.SetConfigs(ctx, kmsg.ConfigResourceTypeBroker, []string{""}, ops.ConfigChange{Op: op, Key: metadata.DrainedBrokersKey, Value: &value})
	// Apache Kafka does not know this setting. Version 3.9 rejects it with UNKNOWN_SERVER_ERROR.
	if errors.Is(err, kerr.UnknownServerError) || errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.InvalidRequest) {
		return false, nil
	}
	return err == nil, err
}

// updateDrainedForTask updates the cluster's list of drained brokers. It adds the brokers that the task drains and removes the
// brokers to which the task gives replicas again. It returns true if it added a broker; the caller then has to read the
// state of the cluster again.
func (a *admin) updateDrainedForTask(ctx context.Context, s *ops.State, task *replicaTask, moves []ops.Move) (changed bool, err error) {
	if added := ops.Without(task.drains, s.Drained); len(added) > 0 {
		known, err := a.updateDrainedList(ctx, kmsg.IncrementalAlterConfigOpAppend, added)
		if err != nil {
			return false, err
		}
		if !known {
			fmt.Fprintln(a.Stderr, "barnabas: warning: this cluster does not remember drained brokers, "+
				"and may give them new partitions: drain all brokers that you want to remove in one command")
		}
		changed = known
	}
	var back []int32
	for _, id := range s.Drained {
		if !slices.Contains(task.drains, id) && (task.undrainAll || slices.ContainsFunc(moves, func(m ops.Move) bool { return slices.Contains(m.Added(), id) })) {
			back = append(back, id)
		}
	}
	if len(back) > 0 {
		if _, err := a.updateDrainedList(ctx, kmsg.IncrementalAlterConfigOpSubtract, back); err != nil {
			return changed, err
		}
		fmt.Fprintf(a.Stderr, "no longer drained: %s\n", formatNumbers(back))
	}
	return changed, nil
}
