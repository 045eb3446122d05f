package txn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// slowStore is a store whose controller responds after a delay.
type slowStore struct {
	metadatatest.FixedStore
	delay time.Duration
}

func (s *slowStore) AllocateProducerIDs(ctx context.Context, _ int32, _ int64) (metadata.ProducerIDBlock, error) {
	select {
	case <-time.After(s.delay):
		return metadata.ProducerIDBlock{Count: metadata.ProducerIDBlockSize}, nil
	case <-ctx.Done():
		return metadata.ProducerIDBlock{}, protocol.ErrRequestTimedOut
	}
}

func producerIDsAfter(t *testing.T, delay time.Duration) *producerIDs {
	store := &slowStore{delay: delay}
	store.Served = metadata.EmptyImage()
	ids := newProducerIDs(&request.Context{Metadata: store}, func() int64 { return 1 })
	t.Cleanup(ids.close)
	return ids
}

// A producer is sent away after a few seconds, so that it can try a broker that has ids left. If it stays, it must get an id even
// from a store that is slower than that.
func TestReservationOutlastsTheWaitOfAProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := producerIDsAfter(t, 8*time.Second)
		if _, err := ids.nextID(t.Context()); request.CodeOf(err) != protocol.ErrCoordinatorLoadInProgress {
			t.Errorf("the first request gives %v", err)
		}
		if _, err := ids.nextID(t.Context()); err != nil {
			t.Errorf("the second request gives %v", err)
		}
	})
}

// Java producers are idempotent by default and must not end because the controller changes. Older ones come again after this error only.
func TestProducerComesAgainForAnID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := producerIDsAfter(t, time.Hour)
		if _, err := ids.nextID(t.Context()); request.CodeOf(err) != protocol.ErrCoordinatorLoadInProgress {
			t.Errorf("while the controller is offline: %v", err)
		}
		if _, err := ids.nextID(t.Context()); request.CodeOf(err) != protocol.ErrCoordinatorLoadInProgress {
			t.Errorf("while another one is asking for ids: %v", err)
		}
	})
}

// Producers that ask for an id while the controller is offline wait side by side, not one after the other.
func TestProducersWaitTogetherForIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := producerIDsAfter(t, time.Hour)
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
