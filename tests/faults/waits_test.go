//go:build peers

package faults

import (
	"fmt"
	"strings"
	"time"
)

// stepWait is the longest time that a producer has waited during one planned step.
type stepWait struct {
	step    string
	longest time.Duration
}

// noteWaits prints what producers have waited for during a step. A step lasts until the broker is in sync again and,
// after a replacement, leads its partitions again.
func (r *run) noteWaits(step string) error {
	if !r.Planned {
		return nil
	}
	if err := r.c.WaitForReplicas(); err != nil {
		return err
	}
	if err := r.waitForProgress(); err != nil {
		return err
	}
	if r.replace && r.Brokers > 1 {
		if err := r.c.ReturnLeaderships(); err != nil {
			return err
		}
		if err := r.waitForProgress(); err != nil {
			return err
		}
	}
	longest, report := r.c.TakeWaits(r.maxWait)
	fmt.Fprint(r.c.Log, report)
	r.waits = append(r.waits, stepWait{step, longest})
	return nil
}

// checkWaits prints the longest wait of each step, and fails if one is above maxWait. It comes after all other checks.
func (r *run) checkWaits() error {
	var above []string
	for i, w := range r.waits {
		r.c.Logf("longest wait of a producer: %8v at step %d, %s", w.longest.Round(time.Millisecond), i+1, w.step)
		if r.maxWait > 0 && w.longest > r.maxWait {
			above = append(above, fmt.Sprint(i+1))
		}
	}
	if len(above) > 0 {
		return fmt.Errorf("all ledgers hold, but producers waited longer than %v at these steps: %s", r.maxWait, strings.Join(above, ", "))
	}
	return nil
}
