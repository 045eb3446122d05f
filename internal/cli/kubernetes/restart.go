package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

const (
	// templateAnnotation of the StatefulSet has a hash of its pod template. A change with another hash restarts the brokers.
	templateAnnotation = "barnabas/pod-template"
	// repairAnnotation of a pod says that the change repairs it. It ends with the pod, so it cannot be left on for a later outage.
	repairAnnotation = "barnabas/repair"
	// podCheckInterval is the pause between two looks at pods that are not ready.
	podCheckInterval = 3 * time.Second
)

// podState says whether a broker is available.
type podState int

const (
	podReady    podState = iota
	podAway              // missing, stopping or not ready
	podInRepair          // away, and it has repairAnnotation
)

// checkRestart rejects a change that would restart one broker while another is away. It first waits up to c.Wait for that broker.
func (c Change) checkRestart(ctx context.Context, api *API, set *statefulSet, out io.Writer) error {
	if c.PodTemplate == set.Metadata.Annotations[templateAnnotation] {
		return nil
	}
	deadline := time.Now().Add(c.Wait)
	for {
		pods, err := c.podStates(ctx, api, min(set.Spec.Replicas, c.Brokers))
		if err != nil {
			return err
		}
		voters := voterCount
		if set.variables().store() == zooKeeperStore { // no pod matters more than another
			voters = len(pods)
		}
		away, taken, isHarmful := harmOfRestart(pods, voters)
		if !isHarmful {
			return nil
		}
		if !time.Now().Before(deadline) {
			return fmt.Errorf("%w: %[2]s-%[3]d is not ready, and this change would restart %[2]s-%[4]d first, which can stop all writes. "+
				"Try again when %[2]s-%[3]d is ready. If this change repairs it, run %[5]s, "+
				"repeat the change, and then delete that pod at once", ErrRejected, c.Name, away, taken,
				suggest.Command("kubectl annotate pod %s-%d %s=true", c.Name, away, repairAnnotation).Bare())
		}
		fmt.Fprintf(out, "waiting for %s-%d, which is not ready\n", c.Name, away)
		if err := pace.Sleep(ctx, podCheckInterval); err != nil {
			return err
		}
	}
}

// harmOfRestart reports whether a rolling restart would take a ready pod while another pod is away, and returns their numbers.
//
// Kubernetes replaces the pods from the highest number down, and waits for each. With podManagementPolicy Parallel, it looks neither
// at lower numbers nor at the disruption budget. So a pod that is away does no harm if no ready pod has a higher number: it is
// replaced first. Without a majority of the voters, the cluster is down already, and any change may be its repair.
func harmOfRestart(pods []podState, voters int) (away, taken int, isHarmful bool) {
	readyVoters := 0
	for id, state := range pods {
		if state != podReady {
			continue
		}
		taken = id
		if id < voters {
			readyVoters++
		}
	}
	away = slices.Index(pods, podAway)
	hasQuorum := readyVoters > voters/2
	return away, taken, hasQuorum && away >= 0 && away < taken
}

// podStates returns the states of the first count pods.
func (c Change) podStates(ctx context.Context, api *API, count int) ([]podState, error) {
	type condition struct{ Type, Status string }
	states := make([]podState, count)
	for id := range states {
		var pod struct {
			Metadata struct {
				Annotations       map[string]string
				DeletionTimestamp string
			}
			Status struct{ Conditions []condition }
		}
		err := api.get(ctx, fmt.Sprintf("/api/v1/namespaces/%s/pods/%s-%d", api.namespace, c.Name, id), &pod)
		switch {
		case err != nil && !errors.Is(err, errNotFound):
			return nil, err
		case pod.Metadata.DeletionTimestamp == "" && slices.Contains(pod.Status.Conditions, condition{"Ready", "True"}):
			states[id] = podReady
		case pod.Metadata.Annotations[repairAnnotation] == "true":
			states[id] = podInRepair
		default:
			states[id] = podAway
		}
	}
	return states, nil
}
