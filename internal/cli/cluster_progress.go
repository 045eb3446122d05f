package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// setReassignmentRateLimit sets the cluster-wide rate limit for reassignments. The limit is meant to stay in effect after the command ends,
// so an interrupted command leaves nothing to clean up.
func (a *admin) setReassignmentRateLimit(ctx context.Context, bytesPerSecond int64) error {
	value := formatNumber(bytesPerSecond)
	err := a.SetConfigs(ctx, kmsg.ConfigResourceTypeBroker, []string{""},
		ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: ops.ReassignmentRateKey, Value: &value})
	if err == nil && bytesPerSecond > 0 {
		fmt.Fprintf(a.Stderr, "each broker copies at most %s per second, in this and in later reassignments; --rate 0 removes the limit\n",
			formatSize(bytesPerSecond))
	}
	return err
}

// progressInterval is the time between two lines about the progress of copies.
const progressInterval = 10 * time.Second

// progressEstimator estimates when the copying will finish, from the rate at which the remaining bytes decrease.
type progressEstimator struct {
	began, last time.Time
	firstLeft   int64 // bytes remaining at the first call of line
}

// isDue reports whether it is time to call line.
func (p *progressEstimator) isDue(now time.Time) bool { return now.Sub(p.last) >= progressInterval }

// line returns a progress message. The first call only records the starting point, and returns "".
func (p *progressEstimator) line(now time.Time, partitions int, left int64) string {
	p.last = now
	if p.began.IsZero() {
		p.began, p.firstLeft = now, left
		return ""
	}
	text := fmt.Sprintf("%s and %s left", ops.FormatCount(partitions, "partition"), formatSize(left))
	rate := float64(p.firstLeft-left) / now.Sub(p.began).Seconds()
	if rate < 1 {
		return text + "; copying is not catching up with the producers"
	}
	seconds := min(float64(left)/rate, (365 * 24 * time.Hour).Seconds())
	return fmt.Sprintf("%s, %s a second, about %v to go", text, formatSize(int64(rate)), time.Duration(seconds+1)*time.Second)
}
