package raftstore

import (
	"bufio"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestIdleConnectionIsCheckedWithoutWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLinks(nil)
		defer l.close()
		addIdle := func() (*callConn, net.Conn) {
			near, far := net.Pipe()
			t.Cleanup(func() { far.Close() })
			c := &callConn{Conn: near, in: bufio.NewReader(near)}
			l.putIdle(callTarget{address: "other:1"}, c)
			return c, far
		}
		healthy, _ := addIdle()
		_, closed := addIdle()
		closed.Close()
		_, sending := addIdle()
		go sending.Write([]byte{1})
		synctest.Wait()

		start := time.Now()
		if got, err := l.takeConn(t.Context(), callTarget{address: "other:1"}); got != healthy {
			t.Errorf("did not get the healthy connection; error: %v", err)
		}
		if waited := time.Since(start); waited > 0 {
			t.Errorf("waited for %v", waited)
		}
	})
}

func TestHelloIsRepeatedIfAParallelDialHasAdoptedTheRecoveryID(t *testing.T) {
	const recovered = "cluster" + recoveryMark + "recovery"
	network := &memoryNetwork{}
	var ownID atomic.Value
	ownID.Store("cluster")
	socket := network.node("controller:1")
	controller, broker := newLinks(socket), newLinks(network.node("broker:1"))
	defer socket.Close()
	defer controller.close()
	defer broker.close()
	controller.greeting = func() helloResponse { return helloResponse{ClusterID: recovered} }
	controller.check = func(h hello) error {
		if h.ClusterID == recovered {
			return nil
		}
		ownID.Store(recovered) // the parallel dial gets its response first
		return protocol.ErrInconsistentClusterID
	}
	controller.start()
	broker.greeting = func() helloResponse { return helloResponse{ClusterID: ownID.Load().(string)} }
	broker.learn = func(helloResponse) {} // nothing is left to adopt
	conn, _, err := broker.dial(t.Context(), callLink, "controller:1")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}
