package broker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTenantIsStoppedNearItsStoredBytes(t *testing.T) {
	const limit = 1 << 20
	for name, c := range map[string]struct {
		setting                    string
		valueSize, producers, cost int // cost is the least that one batch takes on the disk
	}{
		"large batches":               {valueSize: 100_000, cost: 100_000},
		"a segment for each batch":    {setting: "segment.ms=1", valueSize: 1, cost: 16 << 10},
		"a full index for each batch": {setting: "segment.index.bytes=4", valueSize: 1, cost: 16 << 10},
		"large snapshots":             {setting: "segment.ms=1", valueSize: 1, producers: 1000, cost: 46_000},
	} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t)
			checkRejection(t, sweepCall(t, b, creationOf(1, 1, c.setting, "shop.a")), protocol.None)
			w, began := fixture.Dial(t, b), time.Now().UnixMilli()
			batchAt := func(timestamp int64, producer *protocol.Producer) []byte {
				record := protocol.Record{Timestamp: timestamp, Value: []byte(strings.Repeat("v", c.valueSize))}
				batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: producer}, record)
				if err != nil {
					t.Fatal(err)
				}
				return batch
			}
			for id := range c.producers {
				w.ProduceBatch("shop.a", batchAt(began, &protocol.Producer{ID: int64(id)}))
			}
			setTenantRules(t, b, "shop. max.stored.bytes=1MB")
			accepted := 0
			isAccepted := func() bool {
				req := fixture.ProduceRequestOf("shop.a", batchAt(began+10*int64(accepted+1), nil))
				return w.Call(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode == 0
			}
			for accepted*c.cost <= 2*limit && isAccepted() {
				accepted++
			}
			if taken := accepted * c.cost; taken < limit/2 || taken > limit+c.cost {
				t.Fatalf("%d batches were accepted, which take %d bytes", accepted, taken)
			}
			// A measurement finds the same cost. The estimate may have been ahead of it, because it counts twice what was
			// written during a measurement in the background.
			for accepted*c.cost <= limit+c.cost {
				inspect.Broker(b).MeasureTenants(t.Context())
				if !isAccepted() {
					return
				}
				accepted++
			}
			t.Error("batches are accepted again after each measurement")
		})
	}
}
