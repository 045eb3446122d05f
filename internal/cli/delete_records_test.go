package cli

import (
	"context"
	"io"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// onListing is called for each response with offsets, before the client gets it.
type onListing func()

func (f onListing) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.ListOffsets) {
		f()
	}
}

// Records go on coming while the command looks for those that are older than a time.
func TestRecordsAfterTheTimeAreNotDeleted(t *testing.T) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(brokertest.Start(t).Address()), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	produce := func() {
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr(); err != nil {
			t.Error(err)
		}
	}
	produce()
	time.Sleep(2 * time.Millisecond) // timestamps have no smaller unit
	at := time.Now()
	cl, err := kgo.NewClient(append(producer.Opts(), kgo.WithHooks(onListing(produce)))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	e := &env{Env: &session.Env{Ctx: t.Context(), Stdout: io.Discard, Stderr: io.Discard, Timeout: time.Minute}, output: "table", execute: true}
	a := &admin{Admin: ops.NewAdmin(cl, 10*time.Second, nil), env: e}
	before, err := findNewStarts(t.Context(), a, "t", nil, -1, strconv.FormatInt(at.UnixMilli(), 10))
	if err != nil {
		t.Fatal(err)
	}
	plan, err := ops.PlanRecordDeletion(t.Context(), a.AsClient(), "t", before)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.deleteRecords(a, "t", plan); err != nil {
		t.Fatal(err)
	}
	start, err := kadm.NewClient(producer).ListStartOffsets(context.Background(), "t")
	if err != nil {
		t.Fatal(err)
	}
	if o, _ := start.Lookup("t", 0); o.Offset != 1 {
		t.Errorf("the topic begins at %d, want 1: one record was older", o.Offset)
	}
}
