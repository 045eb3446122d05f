package ops

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// BrokerLatency is the report of one broker, or the reason why there is none.
type BrokerLatency struct {
	Broker int32 `json:"broker"`
	*adminapi.LatencyReport
	Err error `json:"-"`
}

// Latencies asks each broker where its time goes.
func (c *Cluster) Latencies(ctx context.Context) ([]BrokerLatency, error) {
	brokers, _, err := c.listAndProbeBrokers(ctx, nil)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	reports, errs := AskLive(c, brokers, func(broker kmsg.Requestor) (adminapi.LatencyReport, error) {
		return adminapi.Latency.Call(ctx, broker, adminapi.None{})
	})
	all := make([]BrokerLatency, len(brokers))
	for i, b := range brokers {
		all[i] = BrokerLatency{Broker: b.ID, Err: errs[i]}
		if errs[i] == nil {
			all[i].LatencyReport = &reports[i]
		}
	}
	return all, nil
}

// MainRequests returns the entries of the APIs that carry records, offsets and transactions, and of all that have had errors.
func (b BrokerLatency) MainRequests() []adminapi.RequestLatency {
	return slices.DeleteFunc(slices.Clone(b.Requests), func(r adminapi.RequestLatency) bool {
		return len(r.Errors) == 0 && !slices.Contains([]string{"Produce", "FetchConsumer", "ShareFetch", "OffsetCommit", "EndTxn"}, r.API)
	})
}

// FormatMillis returns a time in milliseconds, with decimals if it is short.
func FormatMillis(ms float64) string {
	if ms > 0 && ms < 10 {
		return fmt.Sprintf("%.2f ms", ms)
	}
	return fmt.Sprintf("%.0f ms", ms)
}

// FormatErrorCounts returns a list such as "2 INVALID_RECORD, 1 MESSAGE_TOO_LARGE".
func FormatErrorCounts(counts map[string]int64) string {
	var parts []string
	for _, code := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d %s", counts[code], code))
	}
	return strings.Join(parts, ", ")
}
