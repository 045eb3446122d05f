//go:build !portable

package platform

import (
	"net"
	"testing"
)

func TestHeldPortIsForItsListener(t *testing.T) {
	for _, host := range []string{"127.0.0.1:0", "[::1]:0"} {
		l, err := net.Listen("tcp", host)
		if err != nil {
			t.Log(err)
			continue // a machine without IPv6
		}
		address := l.Addr().(*net.TCPAddr).AddrPort()
		if release, err := HoldPort(address); err == nil {
			release()
			t.Errorf("%s is held while another socket listens there", address)
		}
		l.Close()
		release, err := HoldPort(address)
		if err != nil {
			t.Fatal(err)
		}
		if c, err := net.Dial("tcp", address.String()); err == nil {
			c.Close()
			t.Errorf("a client is connected to %s", address)
		}
		again, err := net.Listen("tcp", address.String())
		if err != nil {
			t.Fatal(err)
		}
		release()
		c, err := net.Dial("tcp", address.String())
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		again.Close()
	}
}
