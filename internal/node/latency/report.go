package latency

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// snapshot has the sums of [Sources] at one moment.
type snapshot struct {
	at        time.Time
	requests  []network.Totals
	followers map[int32]replication.FollowerDelay
	disks     map[string]log.ProbeTimes
}

// reportOf returns what has happened between two snapshots.
func reportOf(from, to *snapshot) adminapi.LatencyReport {
	report := adminapi.LatencyReport{WindowMs: to.at.Sub(from.at).Milliseconds()}
	for _, now := range to.requests {
		var before network.Totals
		if i := slices.IndexFunc(from.requests, func(t network.Totals) bool { return t.Name == now.Name }); i >= 0 {
			before = from.requests[i]
		}
		if now.Count > before.Count {
			report.Requests = append(report.Requests, requestLatency(&before, &now))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(to.followers)) {
		before, now := from.followers[id], to.followers[id]
		if records := now.Records - before.Records; records > 0 {
			delay := mean(1000*(now.Seconds-before.Seconds), records)
			report.Followers = append(report.Followers, adminapi.FollowerLatency{Follower: id, Records: records, DelayMs: delay})
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(to.disks)) {
		before, now := from.disks[dir], to.disks[dir]
		if count := now.Count - before.Count; count > 0 || now.Pending > 0 {
			delay := max(mean(millis(now.Sum-before.Sum), max(1, count)), millis(now.Pending))
			report.Disks = append(report.Disks, adminapi.DiskLatency{Dir: dir, DelayMs: delay})
		}
	}
	return report
}

func requestLatency(before, now *network.Totals) adminapi.RequestLatency {
	count := now.Count - before.Count
	phase := func(p network.Phase) float64 { return mean(now.Millis[p]-before.Millis[p], count) }
	r := adminapi.RequestLatency{
		API:             now.Name,
		Count:           count,
		TotalMs:         mean(now.TotalMs()-before.TotalMs(), count),
		RequestQueueMs:  phase(network.RequestQueue),
		LocalMs:         phase(network.Local),
		RemoteMs:        phase(network.Remote),
		ResponseQueueMs: phase(network.ResponseQueue),
		ResponseSendMs:  phase(network.ResponseSend),
		ThrottleMs:      mean(now.ThrottleMs-before.ThrottleMs, count),
		Errors:          map[string]int64{},
	}
	for code, n := range now.Codes {
		if code != protocol.None && n > before.Codes[code] {
			r.Errors[code.Error()] = n - before.Codes[code]
		}
	}
	below := int64(0)
	for i, bound := range network.LatencyBuckets {
		below += now.Buckets[i] - before.Buckets[i]
		if 100*below >= 99*count {
			r.P99BelowMs = new(millis(bound))
			break
		}
	}
	return r
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// mean is rounded to microseconds.
func mean(sumMs float64, count int64) float64 { return math.Round(1000*sumMs/float64(count)) / 1000 }
