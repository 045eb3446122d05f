package ldap

import (
	"net"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

func TestResponseBeforeTLSIsBounded(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if c, err := listener.Accept(); err == nil {
			defer c.Close()
			c.Read(make([]byte, 100))
			// A valid rejection of StartTLS, with a message of 4 KiB.
			c.Write([]byte("\x30\x82\x10\x10\x02\x01\x01\x78\x82\x10\x09\x0a\x01\x02\x04\x00\x04\x82\x10\x00" + strings.Repeat("x", 4096)))
		}
	}()
	var d Directory
	if d.trust, err = tlsconf.NewClient(tlsconf.Options{}, true); err != nil {
		t.Fatal(err)
	}
	_, err = d.dial(t.Context(), server{host: "localhost", usesStartTLS: true}, listener.Addr().String())
	if err == nil || !strings.Contains(err.Error(), "before TLS") {
		t.Errorf("got %.100v", err)
	}
}
