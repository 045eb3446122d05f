package brokerclient

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestConnectionEndsWithSessionOfItsBroker(t *testing.T) {
	alive, fenced := metadata.Broker{ID: 2, Epoch: 5}, metadata.Broker{ID: 2, Epoch: 5, Fenced: true}
	for _, tt := range []struct {
		name   string
		states []metadata.Broker // the only broker of each image
		ends   bool
	}{
		{"fenced", []metadata.Broker{alive, fenced}, true},
		{"unregistered, as on ZooKeeper", []metadata.Broker{alive, {ID: 3}}, true},
		{"registered again", []metadata.Broker{alive, {ID: 2, Epoch: 6}}, true},
		{"unfenced and fenced", []metadata.Broker{fenced, alive, fenced}, true},
		{"fenced before the connection", []metadata.Broker{fenced, fenced, alive}, false},
		{"the controller sends no epoch", []metadata.Broker{alive, {ID: 2, Epoch: metadata.UnknownEpoch}, alive}, false},
		{"shutting down", []metadata.Broker{alive, {ID: 2, Epoch: 5, InControlledShutdown: true}}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := New(&request.Context{}, nil)
			ctx, cancel := p.while(t.Context(), keepsSession(&tt.states[0]))
			for _, b := range tt.states[1:] {
				draft := metadata.NewDraft(metadata.EmptyImage())
				if err := draft.Apply(&metadata.BrokerRecord{Broker: b}); err != nil {
					t.Fatal(err)
				}
				image, delta := draft.Finish(1)
				p.Apply(delta, image)
			}
			time.Sleep(responseGrace / 2)
			if ctx.Err() != nil {
				t.Errorf("%s: a response that is under way is lost", tt.name)
			}
			time.Sleep(responseGrace)
			if cause := context.Cause(ctx); errors.Is(cause, protocol.ErrBrokerNotAvailable) != tt.ends {
				t.Errorf("%s: the cause is %v", tt.name, cause)
			}
			cancel()
			if len(p.watches.open) > 0 {
				t.Errorf("%s: the watch stays", tt.name)
			}
		})
	}
}
