package integration

import (
	"net"
	"testing"
)

// Other nodes connect to the first of controller.listener.names, whatever the order of listeners is.
func TestControllerOpensTheListenerThatNodesUse(t *testing.T) {
	old, err := net.Listen("tcp", "127.0.0.1:0") // stays taken, so the node cannot open it
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	c := newControllers(t, 1)
	c.more = []string{"controller.listener.names=CONTROLLER,OLD", "listeners=OLD://" + old.Addr().String() + ",CONTROLLER://" + c.addresses[0],
		"listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,OLD:PLAINTEXT"}
	c.start(t, 0)
	c.eventuallyConnects(t, 0, "node")
}
