package interbroker

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// multiplexedPipe is a connection whose other end responds only when the test says so.
type multiplexedPipe struct {
	*MultiplexedConn
	t      *testing.T
	peer   net.Conn
	closed chan struct{}
}

func newMultiplexedPipe(t *testing.T, renewAt time.Time) *multiplexedPipe {
	near, far := net.Pipe()
	conn := &Conn{conn: near, renewAt: renewAt}
	p := &multiplexedPipe{MultiplexedConn: conn.Multiplex(time.Minute), t: t, peer: far, closed: make(chan struct{})}
	go p.ReadResponses(t.Context())
	go func() {
		io.Copy(io.Discard, far)
		close(p.closed)
	}()
	return p
}

func (p *multiplexedPipe) send() *Call {
	call, err := p.Send(kmsg.NewPtrAddPartitionsToTxnRequest())
	if err != nil {
		p.t.Fatal(err)
	}
	return call
}

// respond sends a response that names its request, and checks that the call gets it.
func (p *multiplexedPipe) respond(call *Call) {
	sent := kmsg.AddPartitionsToTxnResponse{ThrottleMillis: call.correlationID}
	body := sent.AppendTo(binary.BigEndian.AppendUint32(nil, uint32(call.correlationID)))
	p.peer.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	got, err := call.Wait()
	if err != nil || got.(*kmsg.AddPartitionsToTxnResponse).ThrottleMillis != call.correlationID {
		p.t.Fatalf("request %d gets %+v: %v", call.correlationID, got, err)
	}
}

// expectRetired checks that the connection takes no request, and closes after the response to its last call.
func (p *multiplexedPipe) expectRetired(last *Call) {
	if _, err := p.Send(kmsg.NewPtrAddPartitionsToTxnRequest()); !errors.Is(err, ErrRetired) {
		p.t.Errorf("a further request gets %v", err)
	}
	p.respond(last)
	<-p.closed
}

func TestMultiplexedTimeoutFailsNoOtherRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newMultiplexedPipe(t, time.Time{})
		slow, other := p.send(), p.send()
		p.respond(p.send())
		if _, err := slow.Wait(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the slow request gets %v", err)
		}
		p.expectRetired(other)
	})
}

func TestMultiplexedConnectionRetiresBeforeItsSessionExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newMultiplexedPipe(t, time.Now().Add(time.Second))
		call := p.send()
		time.Sleep(2 * time.Second)
		p.expectRetired(call)
	})
}

func TestMultiplexedRequestsFailWithTheirConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newMultiplexedPipe(t, time.Time{})
		calls := []*Call{p.send(), p.send()}
		p.peer.Close()
		for _, call := range calls {
			if _, err := call.Wait(); !errors.Is(err, io.EOF) {
				t.Errorf("request %d gets %v", call.correlationID, err)
			}
		}
	})
}

func TestMultiplexedConnectionSendsNoMoreThanItsPeerReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newMultiplexedPipe(t, time.Time{})
		first := p.send()
		for range maxCalls - 1 {
			p.send()
		}
		results := make(chan error, 2)
		go func() {
			for range 2 {
				_, err := p.Send(kmsg.NewPtrAddPartitionsToTxnRequest())
				results <- err
			}
		}()
		p.respond(first)
		synctest.Wait()
		p.Retire()
		if sent, unsent := <-results, <-results; sent != nil || !errors.Is(unsent, ErrRetired) {
			t.Errorf("with room for one request, two get %v and %v", sent, unsent)
		}
	})
}
