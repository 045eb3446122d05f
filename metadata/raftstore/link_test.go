package raftstore

import (
	"bufio"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleConnectionIsCheckedWithoutWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLinks(nil)
		defer l.close()
		addIdle := func() (*callConn, net.Conn) {
			near, far := net.Pipe()
			t.Cleanup(func() { far.Close() })
			c := &callConn{Conn: near, in: bufio.NewReader(near)}
			l.putIdle("other:1", c)
			return c, far
		}
		healthy, _ := addIdle()
		_, closed := addIdle()
		closed.Close()
		_, sending := addIdle()
		go sending.Write([]byte{1})
		synctest.Wait()

		start := time.Now()
		if got, err := l.idleOrNewConn(t.Context(), "other:1"); got != healthy {
			t.Errorf("did not get the healthy connection; error: %v", err)
		}
		if waited := time.Since(start); waited > 0 {
			t.Errorf("waited for %v", waited)
		}
	})
}
