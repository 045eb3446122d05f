package stats

import (
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func everything(acl.Operation, acl.Resource) bool { return true }

func ask(h *history, q statsapi.Question, may accessCheck) *statsapi.Response {
	a := new(statsapi.Response)
	h.addToResponse(a, &q, may)
	return a
}

func lag(group, topic string, partition int, value int64) reading {
	return reading{seriesKey{figure: statsapi.Lag, partition: int32(partition), group: group, topic: topic}, value}
}

func TestSmallNumbersAreClose(t *testing.T) {
	for n := int64(0); n < 1<<42; n += 1 + n/97 {
		if got := toFloat16(n).value(); got > n || n-got > n/1000 || (n < 2048 && got != n) || toFloat16(n+1) < toFloat16(n) {
			t.Fatalf("%d is kept as %d", n, got)
		}
	}
	if toFloat16(1<<62) != 1<<16-1 {
		t.Error("a huge number is not the largest")
	}
}

func TestLoadingGroupsLeaveAGap(t *testing.T) {
	r := New(Options{Image: metadata.EmptyImage, Logs: new(log.Manager), Lags: func(func(string, protocol.TopicPartition, int64, int64)) {}})
	for _, isLoading := range []bool{false, true, false} {
		r.opts.IsLoadingGroups = func() bool { return isLoading }
		r.history.add(r.appendGaugeReadings(nil))
	}
	if got := ask(r.history, statsapi.Question{Group: "g"}, everything).GroupGaps; !slices.Equal(got, statsapi.Series{0, 1, 0}) {
		t.Errorf("gaps %v", got)
	}
}

func TestHistoryIsARing(t *testing.T) {
	h := newHistory()
	h.add([]reading{lag("g", "t", 0, 5)})
	h.add([]reading{lag("g", "t", 0, -1), lag("g", "t", 1, -1)}) // the leader does not respond
	h.add(nil)
	if got := ask(h, statsapi.Question{Group: "g"}, everything); !slices.Equal(got.Curves[statsapi.Lag], statsapi.Series{0, 0, 5}) ||
		!slices.Equal(got.LagGaps, statsapi.Series{0, 2, 0}) || len(got.Partitions) != 2 || !slices.Equal(got.Partitions[1].Gaps, statsapi.Series{0, 1, 0}) {
		t.Errorf("%+v", got)
	}
	for n := range int64(statsapi.Samples) {
		h.add([]reading{lag("other", "t", 0, n+1)})
	}
	if c := ask(h, statsapi.Question{Totals: true}, everything).Curves[statsapi.Lag]; len(c) != statsapi.Samples ||
		c[0] != statsapi.Samples || c[statsapi.Samples-1] != 1 {
		t.Errorf("%v", c)
	}
	if len(h.series) != 1 || h.lags.Len() != 1 {
		t.Errorf("a series of zeros is kept: %d series, %d places", len(h.series), h.lags.Len())
	}
}

func TestResponsesLeaveOutWhatIsHidden(t *testing.T) {
	h := newHistory()
	h.add([]reading{lag("open", "open", 0, 1), lag("open", "hidden", 0, 10), lag("hidden", "open", 0, 100), lag(strings.Repeat("x", 600), "open", 0, 1000),
		{seriesKey{figure: statsapi.RecordsIn, topic: "open"}, 2},
		{seriesKey{figure: statsapi.RecordsIn, topic: "hidden"}, 20}, {seriesKey{figure: statsapi.DiskUsed}, 50}})
	open := func(_ acl.Operation, r acl.Resource) bool { return r.Name == "open" }
	if c := ask(h, statsapi.Question{Totals: true}, open).Curves; c[statsapi.Lag][0] != 1 || c[statsapi.RecordsIn][0] != 2 || c[statsapi.DiskUsed] != nil {
		t.Errorf("the totals are %v", c)
	}
	if c := ask(h, statsapi.Question{Totals: true}, everything).Curves; c[statsapi.Lag][0] != 1111 ||
		c[statsapi.RecordsIn][0] != 22 || c[statsapi.DiskUsed][0] != 50 {
		t.Errorf("the totals with all permissions are %v", c)
	}
	if a := ask(h, statsapi.Question{Group: "open"}, open); a.Curves[statsapi.Lag][0] != 1 || len(a.Partitions) != 1 || !a.Incomplete {
		t.Errorf("a group: %+v", a)
	}
	if a := ask(h, statsapi.Question{Group: "hidden"}, open); a.Curves[statsapi.Lag][0] != 0 || a.Partitions != nil {
		t.Errorf("a hidden group: %+v", a)
	}
	if a := ask(h, statsapi.Question{Topic: "hidden", Rates: []string{"hidden", "open"}}, open); a.Curves[statsapi.RecordsIn][0] != 0 || len(a.Rates) != 1 {
		t.Errorf("a hidden topic: %+v", a)
	}
}

func action(user, topic string) acl.Action {
	return acl.Action{Principal: auth.User(user), Host: netip.MustParseAddr("10.0.0.1"), Operation: acl.Read, Resource: acl.Topic(topic)}
}

func TestClientCannotPushOutDenialsOfOthers(t *testing.T) {
	var table denialLog
	now := time.Unix(1_800_000_000, 0)
	table.add(action("bob", "orders"), false, false, now)
	table.add(action("bob", "orders"), false, false, now)
	for n := range 10_000 {
		table.add(action("flood", fmt.Sprint(n)), false, false, now.Add(time.Minute))
	}
	table.add(action("carl", "orders"), false, false, now.Add(time.Minute))
	has := func(at time.Duration, user, topic string, count int64) bool {
		return slices.ContainsFunc(table.all(now.Add(at)), func(f statsapi.DenialCount) bool {
			return f.Principal.Name == user && f.Resource.Name == topic && f.Count == count
		})
	}
	if !has(time.Hour, "bob", "orders", 2) || !has(time.Hour, "carl", "orders", 1) || !has(time.Hour, "flood", "9999", 1) {
		t.Error("a denial is missing")
	}
	if has(time.Hour+time.Second, "bob", "orders", 2) || len(table.all(now.Add(2*time.Hour))) > 0 || len(table.byClient) > 0 || table.places.Len() > 0 {
		t.Error("old denials are kept")
	}
}

func TestMemoryIsBounded(t *testing.T) {
	var sample []reading
	for n := range 20_000 {
		name := fmt.Sprint(n)
		sample = append(sample, lag(name, name, 0, 1), reading{seriesKey{figure: statsapi.BytesIn, topic: name}, 1})
	}
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	r := New(Options{})
	r.history.add(sample)
	for n := range 2000 {
		r.RecordDenial(action(fmt.Sprintf("%0500d", n), fmt.Sprintf("%0500d", n)), acl.Decision{}, false)
	}
	grown := heap() - before
	t.Logf("%d series and %d denials take %d KiB", len(r.history.series), len(r.denials.byKey), grown>>10)
	if grown > MaxBytes {
		t.Errorf("that is more than %d KiB", MaxBytes>>10)
	}
	if c := ask(r.history, statsapi.Question{Totals: true}, everything).Curves; c[statsapi.Lag][0] < 19_980 {
		t.Errorf("the total lacks the series without a place: %v", c)
	}
	runtime.KeepAlive(sample)
}

func TestSampleHasOnlyLagsWithRoom(t *testing.T) {
	const offsets = 1 << 15
	r := New(Options{Lags: func(each func(string, protocol.TopicPartition, int64, int64)) {
		for p := range int32(offsets) {
			each("wide", protocol.TopicPartition{Topic: "t", Partition: p}, 1, 1)
		}
		each("small", protocol.TopicPartition{Topic: "t"}, 7, 1)
	}})
	for range 2 {
		sample := r.appendLagReadings(nil)
		r.history.add(sample)
		total := ask(r.history, statsapi.Question{Totals: true}, everything).Curves[statsapi.Lag][0]
		small := ask(r.history, statsapi.Question{Group: "small"}, everything).Curves[statsapi.Lag][0]
		if len(sample) > 2*len(r.history.series) || total < offsets*999/1000 || total > offsets+7 || small != 7 {
			t.Errorf("%d readings for %d series; lag %d in total, and %d in the small group", len(sample), len(r.history.series), total, small)
		}
	}
}
