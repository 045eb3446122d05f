package txn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// offlineStore is a store whose controller is offline.
type offlineStore struct{ metadata.Store }

func (offlineStore) AllocateProducerIDs(ctx context.Context, _ int32, _ int64) (metadata.ProducerIDBlock, error) {
	select {
	case <-time.After(producerIDTimeout):
	case <-ctx.Done():
	}
	return metadata.ProducerIDBlock{}, protocol.ErrRequestTimedOut
}

// Java producers are idempotent by default and must not end because the controller changes. Older ones come again after this error only.
func TestProducerComesAgainForAnID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := newProducerIDs(&request.Context{Metadata: offlineStore{}}, func() int64 { return 1 })
		if _, err := ids.nextID(t.Context()); request.CodeOf(err) != protocol.ErrCoordinatorLoadInProgress {
			t.Errorf("while the controller is offline: %v", err)
		}
		ids.turn <- struct{}{}
		if _, err := ids.nextID(t.Context()); request.CodeOf(err) != protocol.ErrCoordinatorLoadInProgress {
			t.Errorf("while another one is asking for ids: %v", err)
		}
	})
}

// Producers that ask for an id while the controller is offline wait side by side, not one after the other.
func TestProducersWaitTogetherForIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := newProducerIDs(&request.Context{Metadata: offlineStore{}}, func() int64 { return 1 })
		began := time.Now() // of the bubble, whose clock is exact
		const count = 10
		rejected := make(chan error, count)
		for range count {
			go func() {
				_, err := ids.nextID(t.Context())
				rejected <- err
			}()
		}
		for range count {
			if err := <-rejected; err == nil {
				t.Error("there is an id")
			}
		}
		if waited := time.Since(began); waited > producerIDTimeout {
			t.Errorf("the last one has waited for %v", waited)
		}
	})
}
