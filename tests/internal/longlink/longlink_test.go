//go:build peers

package longlink

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

// The test has only lower bounds of times, which a busy machine cannot break.
func TestTCPRunsOverTheLink(t *testing.T) {
	if !netns.IsInside() {
		tools.Need(t, "ip")
		if os.Geteuid() != 0 || unix.Access("/dev/net/tun", unix.W_OK) != nil {
			t.Skip("SKIPPED, NOT TESTED: it needs root and /dev/net/tun")
		}
		check(t, netns.RerunTest(t, netns.Options{}))
		return
	}
	o := Options{RoundTrip: 20 * time.Millisecond, BytesPerSecond: 1_000_000, MTU: 576, Loss: 0.02, Congestion: "reno"}
	link, err := Open(o)
	check(t, err)
	defer link.Close()
	client, server := connect(t, link)

	sent := make([]byte, 300_000)
	rand.Read(sent)
	link.SetBroken(true)
	go server.Write(sent)
	check(t, client.SetReadDeadline(time.Now().Add(5*o.RoundTrip)))
	if n, _ := client.Read(make([]byte, 1)); n > 0 {
		t.Fatal("a byte has crossed the broken link")
	}
	check(t, client.SetReadDeadline(time.Time{}))
	link.SetBroken(false)
	began, received := time.Now(), make([]byte, len(sent))
	_, err = io.ReadFull(client, received)
	check(t, err)
	if !bytes.Equal(received, sent) {
		t.Error("the bytes have changed")
	}
	if took, least := time.Since(began), 300*time.Millisecond; took < least {
		t.Errorf("the bytes took %v, and the rate allows %v", took, least)
	}
	if toServer, toClient := link.Carried(); toServer == 0 || toClient < int64(len(sent)) {
		t.Errorf("the link has counted %d bytes to the server, and %d to the client", toServer, toClient)
	}

	raw, err := server.(*net.TCPConn).SyscallConn()
	check(t, err)
	var info *unix.TCPInfo
	var infoErr error
	check(t, raw.Control(func(fd uintptr) {
		info, infoErr = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	}))
	check(t, infoErr)
	if roundTrip := time.Duration(info.Min_rtt) * time.Microsecond; roundTrip < o.RoundTrip {
		t.Errorf("TCP has seen a round trip of %v", roundTrip)
	}
	if int(info.Pmtu) != o.MTU || info.Total_retrans == 0 {
		t.Errorf("TCP has an MTU of %d, and has sent %d packets again", info.Pmtu, info.Total_retrans)
	}
}

func connect(t *testing.T, link *Link) (client, server net.Conn) {
	listener, err := net.Listen("tcp", link.ServerHost+":9092")
	check(t, err)
	defer listener.Close()
	client, err = net.Dial("tcp", link.DialHost+":9092")
	check(t, err)
	t.Cleanup(func() { client.Close() })
	server, err = listener.Accept()
	check(t, err)
	t.Cleanup(func() { server.Close() })
	return client, server
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
