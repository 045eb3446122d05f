package console

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/node/stats"
	"github.com/barnabas-broker/barnabas/protocol"
)

// brokerStats maps a broker id to the answer of that broker's [stats.Recorder]. An answer can contain curves: lists of
// samples of one metric, newest first.
type brokerStats map[int32]*stats.Answer

// queryStats queries the recorders of all unfenced brokers. Brokers that do not answer, such as Apache Kafka's, are left out
// of the result, because a page is still useful without them.
func (c *cluster) queryStats(info *clusterInfo, q stats.Question) brokerStats {
	all := brokerStats{}
	requestBrokersConcurrently(c, requestPerLiveBroker(info, encodeStatsQuestion(q)), func(id int32, resp *kmsg.EnvelopeResponse) error {
		if a, err := decodeStatsAnswer(resp); err == nil && a.Interval > 0 {
			all[id] = a
		}
		return nil
	})
	return all
}

// queryLocalStats asks the recorder of the broker that serves the page.
func (c *cluster) queryLocalStats(q stats.Question) (*stats.Answer, error) {
	resp, err := sendRequest[*kmsg.EnvelopeResponse](c, anyBroker, encodeStatsQuestion(q))
	if err != nil {
		return nil, err
	}
	return decodeStatsAnswer(resp)
}

func encodeStatsQuestion(q stats.Question) *kmsg.EnvelopeRequest {
	req := kmsg.NewPtrEnvelopeRequest()
	req.RequestData, _ = json.Marshal(q) // a Question has only plain fields
	return req
}

func decodeStatsAnswer(resp *kmsg.EnvelopeResponse) (*stats.Answer, error) {
	if resp.ErrorCode != 0 {
		return nil, protocol.ErrorCode(resp.ErrorCode)
	}
	a := new(stats.Answer)
	return a, json.Unmarshal(resp.ResponseData, a)
}

func (all brokerStats) incomplete() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(all)), func(a *stats.Answer) bool { return a.Incomplete })
}

// interval returns the longest sampling interval among the brokers that answered.
func (all brokerStats) interval() (longest time.Duration) {
	for _, a := range all {
		longest = max(longest, a.Interval)
	}
	return longest
}

// mergeSeries adds one broker's curve c to the cluster-wide curve (the argument into) and returns the result. Both list their
// samples newest first, so samples are matched by how long ago they were taken. The argument step is the sampling interval
// of the result, and the argument own is that of c.
func mergeSeries(into, c stats.Series, f stats.Metric, step, own time.Duration) stats.Series {
	for age := 0; age < stats.Samples; age++ {
		at := int(time.Duration(age) * step / own)
		if at >= len(c) {
			break
		}
		if age == len(into) {
			into = append(into, 0)
		}
		// Two metrics are not summed. Every broker reports the same cluster-wide number of under-replicated partitions, and
		// the disk chart shows the fullest disk.
		if f == stats.UnderReplicated || f == stats.DiskUsed {
			into[age] = max(into[age], c[at])
		} else {
			into[age] += c[at]
		}
	}
	return into
}

// figures lists the metrics that have charts, with their titles and value formatters, in the order shown on a page.
var figures = []struct {
	figure stats.Metric
	title  string
	text   func(int64) string
}{
	{stats.BytesIn, "Written", func(n int64) string { return sizeText((n+30)/60) + "/s" }},
	{stats.BytesOut, "Read", func(n int64) string { return sizeText((n+30)/60) + "/s" }},
	{stats.RecordsIn, "Records written", rateText},
	{stats.Lag, "Lag", countText},
	{stats.UnderReplicated, "Under-replicated partitions", countText},
	{stats.DiskUsed, "Fullest disk", func(n int64) string { return countText(n) + "%" }},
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
		var sum stats.Series
		for _, a := range all {
			sum = mergeSeries(sum, a.Curves[f.figure], f.figure, step, a.Interval)
		}
		if len(sum) > 0 {
			top := int64(0)
			if f.figure == stats.DiskUsed {
				top = 100
			}
			own := times
			if f.figure == stats.UnderReplicated { // one broker's answer is enough
				own.partial = nil
			}
			charts = append(charts, chartOf(f.title, sum, top, own, f.text))
		}
	}
	return charts
}

// lagCurves returns the lag curves of a group by partition. If the group's coordinator has changed, several brokers each hold a
// part of the history.
func (all brokerStats) lagCurves() map[protocol.TopicPartition]stats.Series {
	found, step := map[protocol.TopicPartition]stats.Series{}, all.interval()
	for _, a := range all {
		for _, p := range a.Partitions {
			found[p.TopicPartition] = mergeSeries(found[p.TopicPartition], p.Curve, stats.Lag, step, a.Interval)
		}
	}
	return found
}

// groupLags returns the groups with the most lag in the last sample, highest first.
func (all brokerStats) groupLags() (lags []stats.GroupLag) {
	for _, a := range all {
		lags = append(lags, a.Lags...)
	}
	slices.SortFunc(lags, stats.CompareLags)
	seen := map[string]bool{} // two brokers can have sampled a group whose coordinator has just moved
	return slices.DeleteFunc(lags, func(g stats.GroupLag) bool {
		repeated := seen[g.Group]
		seen[g.Group] = true
		return repeated
	})
}

// timeline returns the times of the samples, and which samples lack the part of a broker. A broker that has restarted or does
// not answer has no samples for a time at which the others have counted it as live. A broker that has joined later leaves no gap.
func (all brokerStats) timeline() timeline {
	t := timeline{step: all.interval()}
	var live, answered [stats.Samples]int64
	for _, a := range all {
		if a.Newest.After(t.newest) {
			t.newest = a.Newest
		}
		for age, n := range mergeSeries(nil, a.LiveBrokers, stats.Lag, t.step, a.Interval) {
			live[age] = max(live[age], n)
			answered[age]++
		}
	}
	for age := range live {
		t.partial = append(t.partial, answered[age] < live[age])
	}
	return t
}
