package share

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/replication"
)

func TestShareFetchVisitsOnlyThePartitionsThatHaveChanged(t *testing.T) {
	w := newSessionWatch("billing")
	keys := make([]sharestate.Key, 10_000)
	states := make([]*sharedPartition, len(keys))
	for i := range keys {
		keys[i] = sharestate.Key{Group: "billing", Partition: int32(i)}
		states[i] = &sharedPartition{key: keys[i], hosted: new(replication.Partition)}
	}
	var view fetchView
	fetch := func() (visited []int32) {
		for _, p := range w.selectActive(keys, view) {
			w.watch(p, states[p.key.Partition])
			p.isActive = false
			visited = append(visited, p.key.Partition)
		}
		return visited
	}
	fetch()
	fetch() // for what has changed before the feed watched
	for _, tt := range []struct {
		name   string
		change func()
		want   []int32
	}{
		{"nothing", func() {}, nil},
		{"records are appended", states[7].hosted.Wake, []int32{7}},
		{"records are released", states[9].notifyWatchersLocked, []int32{9}},
		{"records of another group are released", func() { states[9].hosted.WakeShareGroup("audit") }, nil},
		{"two partitions, of which the first has returned records", func() {
			w.order.MoveToEnd(&w.byKey[keys[1]].rank)
			states[1].hosted.Wake()
			states[500].hosted.Wake()
		}, []int32{500, 1}},
		{"a partition that has left the session", func() {
			states[0].hosted.Wake()
			keys = slices.Clone(keys[1:])
		}, nil},
	} {
		tt.change()
		if got := fetch(); !slices.Equal(got, tt.want) {
			t.Errorf("%s: the fetch visits %d partitions, want %v", tt.name, len(got), tt.want)
		}
	}
	view.logFailures++
	if got := fetch(); len(got) != len(keys) {
		t.Errorf("with another view the fetch visits %d of %d partitions", len(got), len(keys))
	}
}
