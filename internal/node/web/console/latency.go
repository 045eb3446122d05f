package console

import (
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// latencies says where the time of the brokers goes.
type latencies struct {
	Reports []ops.BrokerLatency
	Missing []int32 // the brokers without a report
}

// latencies asks all brokers. It returns nil if the user may not see their reports.
func (v *pageRequest) latencies(info *clusterInfo) *latencies {
	if v.checkQuietly(acl.Describe, acl.Cluster()) != nil {
		return nil
	}
	reports, _ := ops.CollectReports(v.ctx, v.newOpsClient(), info.liveIDs(), adminapi.Latency.Call, adminapi.None{})
	found := new(latencies)
	for _, b := range info.Brokers {
		if report, hasReported := reports[b.ID]; hasReported {
			found.Reports = append(found.Reports, ops.BrokerLatency{Broker: b.ID, LatencyReport: &report})
		} else {
			found.Missing = append(found.Missing, b.ID)
		}
	}
	return found
}

// appendLatencyChart appends the chart of the highest mean time of Produce among the brokers, if there were writes.
func (all brokerStats) appendLatencyChart(charts []chart) []chart {
	times := all.timeline()
	var highest statsapi.Series
	for _, a := range all {
		highest = mergeSeries(highest, a.ProduceMicros, statsapi.DiskUsed, times.step, a.Interval) // the maximum, as for disks
	}
	if len(highest) == 0 || slices.Max(highest) <= 0 {
		return charts
	}
	text := func(micros int64) string {
		if micros == 0 {
			return "no writes"
		}
		return ops.FormatMillis(float64(micros) / 1000)
	}
	c := chartOf("Write latency", highest, 0, times, text)

	// A sample without writes has no latency. It gets no line, but it is not marked as missing either.
	times.partial = slices.Clone(times.partial)
	for age, micros := range highest {
		times.partial[age] = times.partial[age] || micros == 0
	}
	drawn := chartOf("", highest, 0, times, text)
	c.Line, c.Area = drawn.Line, drawn.Area
	return append(charts, c)
}
