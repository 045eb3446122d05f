package network

import (
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestClosedConnectionLeavesTheQueueForLogins(t *testing.T) {
	for _, isByClient := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			listener := newSlowTLS(t, 0)
			s, pipes := servePipes(t, &correlations{}, listener)
			u := s.unauthenticated
			waiting := func() int {
				synctest.Wait()
				return u.newLogins.Waiting() + u.cpuSlots.Waiting()
			}
			u.cpuSlots.Acquire(limit.Client{})
			var conns []net.Conn
			for i := range 5 {
				conns = append(conns, pipes.dial(i))
				go tls.Client(conns[i], &tls.Config{InsecureSkipVerify: true}).Handshake()
			}
			if n := waiting(); n != 5 {
				t.Fatalf("%d logins wait", n)
			}
			if isByClient {
				for _, conn := range conns {
					conn.Close()
				}
				time.Sleep(disconnectCheckInterval)
			} else {
				s.CloseConnections("", nil)
			}
			if n := waiting(); n != 0 || u.count() != 0 {
				t.Errorf("%d closed connections wait, and %d have a place", n, u.count())
			}
			u.cpuSlots.Release()
			synctest.Wait()
			if listener.handshakes.Load() != 0 || u.cpuSlots.InUse()+u.newLogins.InUse() != 0 || s.Metrics.FailedAuthentications.Load() != 0 {
				t.Error("a closed connection has cost a handshake, kept a slot, or counted as a failed login")
			}
		})
	}
}

// Logins that wait for the broker never stall. Here they wait for a password hash that is never computed.
func TestFloodOfWaitingLoginsKeepsNoOtherNetworkOut(t *testing.T) {
	const flood = 10 * loginPlaces
	hash, err := auth.HashPlainPassword("secret", 10_000)
	if err != nil {
		t.Fatal(err)
	}
	for _, addresses := range []int{1, 3, flood} {
		synctest.Test(t, func(t *testing.T) {
			hashing := limit.NewFairSemaphore(0, flood)
			users, err := auth.ParsePlainUsers(map[string]string{"user_careful": hash, "user_a": "right"}, hashing)
			if err != nil {
				t.Fatal(err)
			}
			s, pipes := servePipes(t, &correlations{}, expiringSessions{users: users})
			logIn := func(address int, user, password string, pause time.Duration) {
				conn := pipes.dial(address)
				go io.Copy(io.Discard, conn)
				go func() {
					frames := loginFrames(user, password)
					conn.Write(frames[:1]) // returns when the connection has been accepted
					time.Sleep(pause)
					conn.Write(frames[1:])
				}()
			}
			for i := range flood {
				if i == flood/2 {
					logIn(flood, "a", "right", stalledAge/2)
				}
				logIn(i%addresses, "careful", "wrong", 0)
			}
			time.Sleep(flood / loginPlaces * 2 * stalledAge)
			synctest.Wait()
			if s.Metrics.Authentications.Load() != 1 || len(pipes.backlog) > 0 {
				t.Errorf("%d addresses: %d logins, and %d connections in the backlog", addresses, s.Metrics.Authentications.Load(), len(pipes.backlog))
			}
			if places := s.unauthenticated.count(); places > loginPlaces || hashing.Waiting() != places {
				t.Errorf("%d addresses: %d logins have a place, and %d wait for a hash", addresses, places, hashing.Waiting())
			}
		})
	}
}

// The client has always sent its next request already, so that all its time is spent in the queue.
func TestEndlessStepsOfALoginTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, pipes := servePipes(t, &correlations{}, expiringSessions{users: auth.NewPlainUsers(nil)})
		slots, conn := s.unauthenticated.cpuSlots, pipes.dial(0)
		go io.Copy(io.Discard, conn)
		for range maxLoginSteps + authTimeout/time.Second + 2 {
			slots.Acquire(limit.Client{})
			_, err := conn.Write(request(protocol.KeyAPIVersions, 1))
			time.Sleep(time.Second)
			slots.Release()
			synctest.Wait()
			if err != nil {
				return
			}
		}
		t.Error("the connection is still open")
	})
}

// A producer with acks=0 may close its connection at once.
func TestProduceBehindAWaitingLoginIsHandledAfterItsClientHasClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := slowHandler{handled: new(atomic.Int64)}
		s, pipes := servePipes(t, h, expiringSessions{users: auth.NewPlainUsers(map[string]string{"user_a": "right"})})
		s.unauthenticated.cpuSlots.Acquire(limit.Client{})
		conn := pipes.dial(0)
		conn.Write(append(loginFrames("a", "right"), request(protocol.KeyProduce, 1)...))
		conn.Close()
		time.Sleep(2 * authTimeout)
		s.unauthenticated.cpuSlots.Release()
		time.Sleep(5 * maxStall)
		if h.handled.Load() != 1 {
			t.Error("the request was dropped")
		}
	})
}
