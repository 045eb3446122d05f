package broker_test

import (
	"net"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// A client that does not read its responses does not delay the authentication of other clients.
func TestAResponseThatWaitsForItsSocketHoldsNoCPUSlot(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	client, server := net.Pipe()
	client.SetDeadline(time.Now().Add(time.Minute))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		inspect.Broker(b).Sockets.Testing().ServeFullConn(server)
	}()
	w := &fixture.Wire{T: t, Conn: client}
	w.Send(fixture.Handshake("PLAIN", 1))
	if _, err := client.Read(make([]byte, 1)); err != nil { // the rest is being written
		t.Fatal(err)
	}
	if slots := inspect.Broker(b).Sockets.Testing().CPUSlots(); slots != 0 {
		t.Errorf("the response to a handshake holds %d CPU slots while it waits", slots)
	}
	client.Close()
	<-ended
}
