package txn

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestStateFromBeforeALossIsNotTrusted(t *testing.T) {
	for name, c := range map[string]struct {
		state   State
		version int16
		offset  int64
		markers []string
		want    string
	}{
		"idle":                         {Empty, 0, 4, nil, "0 pid 1 e0"},
		"committed":                    {CompleteCommit, 0, 4, nil, "0 pid 1 e0"},
		"open":                         {Ongoing, 0, 4, []string{"a-0 pid 9 e32767 commit false coordinator 7 v0"}, "0 pid 1 e0"},
		"aborting":                     {PrepareAbort, 2, 4, []string{"a-0 pid 9 e32767 commit false coordinator 7 v2"}, "0 pid 1 e0"},
		"committing":                   {PrepareCommit, 0, 4, nil, "0 pid 1 e0"},
		"committing with a new epoch":  {PrepareCommit, 2, 4, []string{"a-0 pid 9 e3 commit true coordinator 7 v2"}, "0 pid 1 e0"},
		"committing after the offsets": {PrepareCommit, 0, 6, []string{"a-0 pid 9 e3 commit true coordinator 7 v0"}, "0 pid 9 e4"},
	} {
		t.Run(name, func(t *testing.T) {
			w, s := newWorld(t), newIDState(9)
			s.state, s.clientVersion, s.epoch = c.state, c.version, 3
			s.partitions = s.partitions.with(protocol.TopicPartition{Topic: "a"})
			batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: c.offset},
				protocol.Record{Key: appendKey(nil, "t"), Value: appendValue(nil, &s)})
			l := loader{core: w.core}
			if err != nil || l.Load(batch) != nil || l.Load(log.LossBatch(5)) != nil || l.reader.Skipped > 0 {
				t.Fatal(err, l.reader.Failure)
			}
			l.CountLoaded()
			w.step(loadedEvent{})
			if !slices.Equal(w.markers, c.markers) || len(w.records) != 1 {
				t.Errorf("the markers are %q, and the records %q", w.markers, w.log)
			}
			if got := w.init("t", noID, noID); got != c.want {
				t.Errorf("a new producer gets %q, want %q", got, c.want)
			}
		})
	}
}
