package rest

import (
	"context"
	"maps"
	"net/http/httptest"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// The first write to a connection that the client has closed succeeds.
func TestAbandonedRequestTakesNoRecords(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	h := &Handler{opts: Options{Registry: func(*request.Caller) (*sr.Client, error) { return nil, nil }}}
	who := &request.Caller{Context: &request.Context{Access: acl.AllowAll{}, Quotas: quota.NewManager(quota.Options{})}}
	r := &reader{consumerSettings: consumerSettings{format: formatBinary}}
	record := &kgo.Record{Topic: "orders"}
	r.positions.set(positions{partitionOf(record): positionAt(0)}, true)
	r.positions.addFetched([]*kgo.Record{record})
	r.sendRecords(&apiRequest{Request: httptest.NewRequestWithContext(ctx, "GET", "/", nil), w: httptest.NewRecorder(), h: h, who: who}, maxPollBytes)
	if left, at := r.positions.unsent(), r.positions.all()[partitionOf(record)]; len(left) != 1 || at.Offset != 0 {
		t.Errorf("%d records are left, and %v would be committed", len(left), at)
	}
}

func TestRebalanceDuringAResponseKeepsTheNewPositions(t *testing.T) {
	lost, kept, back := &kgo.Record{Partition: 0, Offset: 7}, &kgo.Record{Partition: 1, Offset: 7}, &kgo.Record{Partition: 2, Offset: 7}
	var table positionTable
	table.set(positions{partitionOf(lost): positionAt(7), partitionOf(kept): positionAt(7), partitionOf(back): positionAt(7)}, true)
	table.addFetched([]*kgo.Record{lost, kept, back})
	sending := table.unsent()
	table.remove(positions{partitionOf(lost): {}, partitionOf(back): {}})
	table.set(positions{partitionOf(back): positionAt(3)}, true)
	table.advance(sending)
	want := positions{partitionOf(kept): {Offset: 8}, partitionOf(back): positionAt(3)}
	if got := table.all(); !maps.Equal(got, want) || len(table.unsent()) > 0 {
		t.Errorf("the positions are %v, and %d records are left", got, len(table.unsent()))
	}
}
