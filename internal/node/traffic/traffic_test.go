package traffic

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func observe(l *ledger, nowMs int64, id byte, replicas ...int32) *entry {
	l.setTime(nowMs)
	l.setTopics(slices.Values([]*metadata.Topic{{Name: "orders", ID: protocol.UUID{id}, Partitions: []*metadata.Partition{{Replicas: replicas}}}}))
	return l.Topics["orders"]
}

func TestCrashNeverMakesAUseOlder(t *testing.T) {
	const startMs = 1e12
	l, writes := decodeLedger(nil, startMs), 0
	var file []byte
	for nowMs := int64(startMs); nowMs < startMs+5*slackMs; nowMs += 60_000 {
		observe(l, nowMs, 1, 1)
		l.noteUse("orders")
		if l.isDirty {
			file = l.encode()
			writes++
		}
		if e := decodeLedger(file, nowMs+maxGapMs).Topics["orders"]; e.LastMs < nowMs || e.LastMs > nowMs+slackMs || e.SinceMs != startMs {
			t.Fatalf("at %d: %+v", nowMs, e)
		}
	}
	if writes > 10 {
		t.Errorf("%d writes in five hours", writes)
	}
}

func TestLedgerBeginsAnewInDoubt(t *testing.T) {
	l := decodeLedger(nil, 1000)
	observe(l, 1000, 1, 1, 2)
	l.noteUse("orders")
	l.IsFinal = true
	file := l.encode()
	for _, c := range []struct {
		name                   string
		file                   []byte
		id                     byte
		nowMs, sinceMs, lastMs int64
	}{
		{"a restart", file, 1, 5000, 1000, 1000},
		{"another topic of that name", file, 2, 5000, 5000, 0},
		{"a damaged file", bytes.ReplaceAll(file, []byte(":1000"), []byte(":1001")), 1, 5000, 5000, 0},
		{"a long gap", file, 1, 2 * maxGapMs, 2 * maxGapMs, 1000},
	} {
		if e := observe(decodeLedger(c.file, c.nowMs), c.nowMs, c.id, 1, 2); e.SinceMs != c.sinceMs || e.LastMs != c.lastMs {
			t.Errorf("%s: %+v", c.name, e)
		}
	}
	want := []trafficapi.Holder{{Broker: 1}, {Broker: 2, UntilMs: 2000}, {Broker: 3}}
	if e := observe(l, 2000, 1, 1, 3); !slices.Equal(e.Holders, want) || !l.isDirty {
		t.Errorf("after a move: %+v", e)
	}
}

func TestSeriesAreBoundedAndLoseNoBytes(t *testing.T) {
	var clients []trafficapi.Client
	for i := range 1000 {
		clients = append(clients, trafficapi.Client{Name: trafficapi.Name{Principal: fmt.Sprint(i), ClientID: "app"}, Produced: 1, IsNew: i%2 == 0})
	}
	series, sum := seriesOf(clients), 0.0
	for _, c := range series {
		sum += c.Produced
	}
	if len(series) != maxSeries+1 || sum != 1000 {
		t.Errorf("%d series with %v bytes", len(series), sum)
	}
}
