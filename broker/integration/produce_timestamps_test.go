package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A record with a timestamp in the next year would keep its segment until then, whatever retention.ms is.
func TestRecordsFarInTheFutureAreRejected(t *testing.T) {
	b := brokertest.Start(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for ahead, want := range map[time.Duration]error{50 * time.Minute: nil, 70 * time.Minute: kerr.InvalidTimestamp} {
		if err := cl.ProduceSync(ctx, &kgo.Record{Value: []byte("r"), Timestamp: time.Now().Add(ahead)}).FirstErr(); !errors.Is(err, want) {
			t.Errorf("%v ahead: %v, want %v", ahead, err, want)
		}
	}
}
