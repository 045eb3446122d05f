package localuser

import (
	"errors"
	"net"
	"os"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestOnlyTheOwnerRootAndOtherMachinesAreServed(t *testing.T) {
	const owner = 1000
	for _, tt := range []struct {
		uid               int
		err               error
		isLocal, isServed bool
	}{
		{owner, nil, true, true},
		{0, nil, true, true},
		{owner + 1, nil, true, false},
		{owner + 1, nil, false, false}, // from another address of this machine
		{0, platform.ErrNoLocalPeer, false, true},
		{0, platform.ErrNoLocalPeer, true, false},
		{0, platform.ErrPeerClosed, false, false},
		{0, errors.New("too many open files"), false, false},
	} {
		if reason := decide(owner, tt.uid, tt.err, tt.isLocal); (reason == nil) != tt.isServed {
			t.Errorf("%+v: %v", tt, reason)
		}
	}
}

// The kernel reports root as the user of what remains of a closed socket.
func TestClosedConnectionDoesNotPassForRoot(t *testing.T) {
	if !platform.TellsPeerUser() {
		t.Skip("the system does not tell the user of a connection")
	}
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		socket, err := net.Listen("tcp", address)
		if err != nil {
			t.Log(err) // a machine may have no IPv6
			continue
		}
		defer socket.Close()
		l := &listener{uid: os.Geteuid()}
		for _, linger := range []int{-1, 0} { // a close, and a reset
			client, err := net.Dial("tcp", socket.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			server, err := socket.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer server.Close()
			if reason := l.check(server); reason != nil {
				t.Errorf("%s: our own connection is rejected: %v", address, reason)
			}
			client.(*net.TCPConn).SetLinger(linger)
			client.Close()
			testkit.Eventually(t, "the rejection of the closed connection", func() bool { return l.check(server) != nil })
		}
	}
}
