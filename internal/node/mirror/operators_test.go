package mirror_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// These tests stop one operator's command before a step, and let others act.

// heldConn calls hold before it sends a request for a method.
type heldConn struct {
	net.Conn
	method string
	hold   func()
}

func (c heldConn) Write(request []byte) (int, error) {
	if bytes.Contains(request, []byte(c.method)) {
		c.hold()
	}
	return c.Conn.Write(request)
}

// runHeld starts a command, and returns when it is about to call a method. finish lets it go on, and returns its error.
func (s *site) runHeld(method string, command func(*mirrorctl.Client) error) (finish func() error) {
	reached, released, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	release := sync.OnceFunc(func() { close(released) })
	hold := sync.OnceFunc(func() {
		close(reached)
		<-released
	})
	client := s.connect(kgo.RequestTimeoutOverhead(time.Minute), kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return heldConn{Conn: conn, method: method, hold: hold}, err
	}))
	s.t.Cleanup(release)
	go func() {
		result <- command(&mirrorctl.Client{Kafka: client, Name: "m", Timeout: time.Minute, Wait: *waitTimeout})
	}()
	select {
	case <-reached:
	case err := <-result:
		s.t.Fatalf("the command has ended before %s: %v", method, err)
	}
	return func() error {
		release()
		return <-result
	}
}

func undoTo(t *testing.T, dir string) func(*mirrorctl.Client) error {
	return func(c *mirrorctl.Client) error {
		_, err := c.Undo(t.Context(), mirrorctl.FailbackOptions{SaveOptions: mirrorctl.SaveOptions{Dir: dir}})
		return err
	}
}

func TestWaitingUndoDoesNotTakeALaterFailoverBack(t *testing.T) {
	for _, method := range []string{"mirror.plan-cuts", "mirror.drain", "mirror.return", "mirror.apply-cuts", "mirror.restart"} {
		t.Run(method, func(t *testing.T) {
			source, target := startPair(t)
			source.write("a")
			target.run(createLine(source, "orders"))
			target.awaitEqual(source)
			target.run("mirror failover m -x")
			finish := target.runHeld(method, undoTo(t, t.TempDir()))
			target.run("mirror failover m orders -x")
			target.write("real")
			err := finish()
			equal(t, "read-only", target.topic("orders").IsMirror(), false)
			equal(t, "end", target.endOf("orders"), 2)
			equal(t, "overtaken", errors.Is(err, mirrorctl.ErrConcurrentChange), true)
		})
	}
}

func TestWaitingFailoverDoesNotCloseAMirrorThatCopiesAgain(t *testing.T) {
	for _, method := range []string{"mirror.close", "mirror.settle"} {
		t.Run(method, func(t *testing.T) {
			source, target := startPair(t)
			target.run(createLine(source, "*"))
			finish := target.runHeld(method, func(c *mirrorctl.Client) error {
				_, err := c.Failover(t.Context(), mirrorctl.SwitchOptions{})
				return err
			})
			target.run("mirror undo m -x")
			equal(t, "overtaken", errors.Is(finish(), mirrorctl.ErrConcurrentChange), true)
			equal(t, "state", target.topic("orders").Mirror.State, metadata.Mirroring)
			source.run("topic create invoices")
			target.awaitEnd("invoices", 0)
		})
	}
}

// The transaction begins after the plan, so no check before the change of the state can see it.
func TestInterruptedUndoAbortsNoCommittedTransaction(t *testing.T) {
	source, target := startPair(t)
	source.write("a")
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	target.run("mirror failover m -x")
	finish := target.runHeld("mirror.drain", func(c *mirrorctl.Client) error {
		c.Wait = 0
		return undoTo(t, t.TempDir())(c)
	})
	producer := target.beginTransaction()
	contains(t, finish().Error(), "a transaction is open")
	_, code := target.send(protocol.Producer{ID: 99}, 1, 1)
	equal(t, "a record", code, protocol.ErrPolicyViolation)
	must(0, producer.EndTransaction(t.Context(), kgo.TryCommit))

	hasRow(t, target.run("mirror failover m -x"), "orders 0 1") // the end of the first failover
	target.awaitEnd("orders", 3)
	equal(t, "aborted transactions", len(must(logOf(target.Broker).AbortedTxnsIn(0, 3))), 0)
	target.write("own")
}
