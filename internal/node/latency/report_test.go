package latency

import (
	"reflect"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

func TestReportHasOnlyWhatHappenedInItsWindow(t *testing.T) {
	idle := network.Totals{Name: "Metadata", Count: 7}
	before := network.Totals{Name: "Produce", Count: 10, Codes: map[protocol.ErrorCode]int64{protocol.ErrMessageTooLarge: 1}}
	before.Buckets[0], before.Millis[network.Local] = 10, 1
	now := before
	now.Count, now.Buckets[3], now.Buckets[12] = 110, 98, 2
	now.Millis[network.Local], now.Millis[network.Remote] = 51, 2000
	now.Codes = map[protocol.ErrorCode]int64{protocol.None: 98, protocol.ErrMessageTooLarge: 1, protocol.ErrInvalidRecord: 2}
	got := reportOf(&snapshot{
		at:        time.Unix(0, 0),
		requests:  []network.Totals{idle, before},
		followers: map[int32]replication.FollowerDelay{2: {Records: 5, Seconds: 1}},
		disks:     map[string]log.ProbeTimes{"/a": {Count: 1, Sum: time.Second}, "/hangs": {Count: 1}},
	}, &snapshot{
		at:        time.Unix(40, 0),
		requests:  []network.Totals{now, idle},
		followers: map[int32]replication.FollowerDelay{2: {Records: 5, Seconds: 1}, 3: {Records: 4, Seconds: 2}},
		disks:     map[string]log.ProbeTimes{"/a": {Count: 41, Sum: 2 * time.Second}, "/hangs": {Count: 1, Pending: time.Minute}},
	})
	want := adminapi.LatencyReport{
		WindowMs: 40_000,
		Requests: []adminapi.RequestLatency{
			{API: "Produce", Count: 100, TotalMs: 20.5, LocalMs: 0.5, RemoteMs: 20, P99BelowMs: new(1000.0), Errors: map[string]int64{"INVALID_RECORD": 2}}},
		Followers: []adminapi.FollowerLatency{{Follower: 3, Records: 4, DelayMs: 500}},
		Disks:     []adminapi.DiskLatency{{Dir: "/a", DelayMs: 25}, {Dir: "/hangs", DelayMs: 60_000}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want\n%+v", got, want)
	}
}
