package trafficapi

import "testing"

func TestUseIsKnownOnlyIfEachHolderHasReported(t *testing.T) {
	report := func(sinceMs, lastMs int64, former ...Holder) Topic {
		return Topic{Use: Use{SinceMs: sinceMs, LastMs: lastMs, Holders: former}}
	}
	for _, c := range []struct {
		name            string
		reports         Reports
		lastMs, sinceMs int64
	}{
		{"no report", nil, 0, 0},
		{"a replica is silent", Reports{1: report(10, 20)}, 20, 0},
		{"the leader has changed", Reports{1: report(10, 20), 2: report(10, 30)}, 30, 10},
		{"a disk was replaced", Reports{1: report(10, 0), 2: report(50, 0)}, 0, 50},
		{"a new broker without a replica", Reports{1: report(10, 0), 2: report(10, 0), 3: report(90, 0)}, 0, 10},
		{"a replica has moved", Reports{1: report(10, 0, Holder{3, 40}), 2: report(10, 0), 3: report(10, 35)}, 35, 10},
		{"and its broker is gone", Reports{1: report(10, 0, Holder{3, 40}), 2: report(10, 0)}, 0, 40},
		{"or has a new disk", Reports{1: report(10, 0, Holder{3, 40}), 2: report(10, 0), 3: report(90, 0)}, 0, 40},
		{"a silent replica that the tool does not know", Reports{1: report(10, 0, Holder{3, 0}), 2: report(10, 0)}, 0, 0},
	} {
		last, since := c.reports.LastUse([]int32{1, 2})
		if max(0, last.UnixMilli()) != c.lastMs || max(0, since.UnixMilli()) != c.sinceMs {
			t.Errorf("%s: last used %v, known since %v", c.name, last, since)
		}
	}
}

func TestWriterComesBeforeItsReaderAndNodes(t *testing.T) {
	writer := Client{Name: Name{ClientID: "writer"}, BytesIn: 500}
	got := SumClients([]Client{{IsNode: true, BytesOut: 1e9}, {Name: Name{ClientID: "reader"}, BytesOut: 1100}, writer, writer})
	if len(got) != 3 || got[0].BytesIn != 1000 || !got[2].IsNode {
		t.Errorf("got %+v", got)
	}
}
