package console

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// brokerStats maps a broker id to the response of that broker's [stats.Recorder]. A response can contain curves: lists of
// samples of one metric, newest first.
type brokerStats map[int32]*statsapi.Response

// queryStats queries the recorders of all unfenced brokers. Brokers that do not respond, such as Apache Kafka's, are left out
// of the result, because a page is still useful without them.
func (c *cluster) queryStats(info *clusterInfo, q statsapi.Question) brokerStats {
	all, _ := ops.CollectReports(c.ctx, c.newOpsClient(), info.liveIDs(), adminapi.Statistics.Call, q)
	maps.DeleteFunc(all, func(_ int32, a *statsapi.Response) bool { return a == nil || a.Interval <= 0 })
	return all
}

// queryLocalStats asks the recorder of the broker that serves the page.
func (c *cluster) queryLocalStats(q statsapi.Question) (*statsapi.Response, error) {
	return adminapi.Statistics.Call(c.ctx, c.newOpsClient(), q)
}

func (all brokerStats) incomplete() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(all)), func(a *statsapi.Response) bool { return a.Incomplete })
}

// interval returns the longest sampling interval among the brokers that responded.
func (all brokerStats) interval() (longest time.Duration) {
	for _, a := range all {
		longest = max(longest, a.Interval)
	}
	return longest
}

// mergeSeries adds one broker's curve c to the cluster-wide curve (the argument into) and returns the result. Both list their
// samples newest first, so samples are matched by how long ago they were taken. The argument step is the sampling interval
// of the result, and the argument own is that of c.
func mergeSeries(into, c statsapi.Series, f statsapi.Metric, step, own time.Duration) statsapi.Series {
	for age := 0; age < statsapi.Samples; age++ {
		at := int(time.Duration(age) * step / own)
		if at >= len(c) {
			break
		}
		if age == len(into) {
			into = append(into, 0)
		}
		// Two metrics are not summed. Every broker reports the same cluster-wide number of under-replicated partitions, and
		// the disk chart shows the fullest disk.
		if f == statsapi.UnderReplicated || f == statsapi.DiskUsed {
			into[age] = max(into[age], c[at])
		} else {
			into[age] += c[at]
		}
	}
	return into
}

// figures lists the metrics that have charts, with their titles and value formatters, in the order shown on a page.
var figures = []struct {
	figure statsapi.Metric
	title  string
	text   func(int64) string
}{
	{statsapi.BytesIn, "Written", func(n int64) string { return sizeText((n+30)/60) + "/s" }},
	{statsapi.BytesOut, "Read", func(n int64) string { return sizeText((n+30)/60) + "/s" }},
	{statsapi.RecordsIn, "Records written", rateText},
	{statsapi.Lag, "Lag", countText},
	{statsapi.UnderReplicated, "Under-replicated or offline partitions", countText},
	{statsapi.DiskUsed, "Fullest disk", func(n int64) string { return countText(n) + "%" }},
}

func countText(n int64) string { return numberText(n) }

// rateText formats a per-minute rate as a per-second rate. A negative number means unknown.
func rateText(perMinute int64) string {
	switch {
	case perMinute < 0:
		return "–"
	case perMinute > 0 && perMinute < 600:
		return strconv.FormatFloat(float64(perMinute)/60, 'g', 2, 64) + "/s"
	}
	return numberText((perMinute+30)/60) + "/s"
}

// charts returns one cluster-wide chart for each metric for which at least one broker returned samples.
func (all brokerStats) charts() (charts []chart) {
	step, times := all.interval(), all.timeline()
	for _, f := range figures {
		var sum statsapi.Series
		for _, a := range all {
			sum = mergeSeries(sum, a.Curves[f.figure], f.figure, step, a.Interval)
		}
		if len(sum) > 0 {
			top := int64(0)
			if f.figure == statsapi.DiskUsed {
				top = 100
			}
			own := times
			if f.figure == statsapi.UnderReplicated { // one broker's response is enough
				own.partial = nil
			}
			if f.figure == statsapi.Lag {
				own = all.lagTimeline()
				for _, a := range all {
					own = own.withGaps(a.LagGaps, a.Interval)
				}
			}
			charts = append(charts, chartOf(f.title, sum, top, own, f.text))
		}
	}
	return charts
}

// lagTimeline is timeline with a gap wherever some groups had no coordinator.
func (all brokerStats) lagTimeline() timeline {
	times := all.timeline()
	for _, a := range all {
		times = times.withGaps(a.GroupGaps, a.Interval)
	}
	return times
}

// lagCharts returns the lag charts of a group by partition. If the group's coordinator has changed, several brokers each hold a
// part of the history.
func (all brokerStats) lagCharts() map[protocol.TopicPartition]*chart {
	found, times := map[protocol.TopicPartition]*chart{}, all.lagTimeline()
	for _, a := range all {
		for _, p := range a.Partitions {
			c := cmp.Or(found[p.TopicPartition], &chart{times: times})
			if curve := mergeSeries(c.curve, p.Curve, statsapi.Lag, times.step, a.Interval); len(curve) > 0 {
				found[p.TopicPartition] = new(chartOf("Lag", curve, 0, c.times.withGaps(p.Gaps, a.Interval), countText))
			}
		}
	}
	return found
}

// groupLags returns the groups with the most lag in the last sample, highest first.
func (all brokerStats) groupLags() (lags []statsapi.GroupLag) {
	for _, a := range all {
		lags = append(lags, a.Lags...)
	}
	slices.SortFunc(lags, statsapi.CompareLags)
	seen := map[string]bool{} // two brokers can have sampled a group whose coordinator has just moved
	return slices.DeleteFunc(lags, func(g statsapi.GroupLag) bool {
		repeated := seen[g.Group]
		seen[g.Group] = true
		return repeated
	})
}

// timeline returns the times of the samples, and which samples lack the part of a broker. A broker that has restarted or does
// not respond has no samples for a time at which the others have counted it as live. A broker that has joined later leaves no gap.
func (all brokerStats) timeline() timeline {
	t := timeline{step: all.interval()}
	var live, responded [statsapi.Samples]int64
	for _, a := range all {
		if a.Newest.After(t.newest) {
			t.newest = a.Newest
		}
		for age, n := range mergeSeries(nil, a.LiveBrokers, statsapi.Lag, t.step, a.Interval) {
			live[age] = max(live[age], n)
			responded[age]++
		}
	}
	for age := range live {
		t.partial = append(t.partial, responded[age] < live[age])
	}
	return t
}
