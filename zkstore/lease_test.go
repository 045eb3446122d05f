package zkstore

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

const leaseTimeout = 18 * time.Second

func startLease(t *testing.T, transact func() error) *sessionLease {
	l := new(sessionLease)
	l.begin(time.Now(), leaseTimeout)
	go l.renew(t.Context().Done(), transact)
	return l
}

func TestLeaseOfAHealthySessionHasNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var transactions atomic.Int32
		l := startLease(t, func() error {
			transactions.Add(1)
			return pace.Sleep(t.Context(), 2*time.Second) // a slow disk
		})
		for range 1800 {
			time.Sleep(leaseTimeout / 180)
			if !l.isCertainlyAlive() {
				t.Fatal("the lease has ended")
			}
		}
		if n := transactions.Load(); n > 4*10 {
			t.Errorf("%d transactions in 10 session timeouts", n)
		}
	})
}

// The follower is cut off just after the third transaction, so its leader has heard only of the second.
func TestLeaseCountsFromWhatTheLeaderHasHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var transactions atomic.Int32
		l := startLease(t, func() error {
			if transactions.Add(1) > 3 {
				return errUnknown
			}
			return nil
		})
		time.Sleep(2*leaseTimeout/4 + leaseTimeout - time.Millisecond)
		if !l.isCertainlyAlive() {
			t.Error("the lease has ended early")
		}
		time.Sleep(time.Millisecond)
		if l.isCertainlyAlive() {
			t.Error("the lease outlasts the session")
		}
		l.begin(time.Now(), leaseTimeout)
		if !l.isCertainlyAlive() {
			t.Error("a new connection does not prove that the session lasts")
		}
	})
}

// A process that was paused reads a response from before the pause. That does not prove that the session still lasts.
func TestResponsesFromBeforeAPauseProveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var transactions atomic.Int32
		l := startLease(t, func() error {
			if transactions.Add(1) == 3 {
				time.Sleep(time.Hour)
			}
			return nil
		})
		time.Sleep(3*leaseTimeout/4 + time.Hour)
		synctest.Wait()
		if l.isCertainlyAlive() {
			t.Error("the session is taken for one that lasts")
		}
	})
}
