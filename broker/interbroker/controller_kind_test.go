package interbroker

import (
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/auth"
)

// Controllers of Apache Kafka are asked in tests/compat/kraft.
func TestOwnControllersAreFound(t *testing.T) {
	gate := &auth.GateOptions{Mechanisms: []auth.Mechanism{anyPassword{auth.Identity{Principal: auth.User("broker")}}}, APIVersionsMax: 4, Now: time.Now}
	for name, test := range map[string]struct {
		listener NetworkOptions
		dialer   Dialer
	}{
		"plaintext": {},
		"a login":   {NetworkOptions{Authenticator: testAuthenticator{gate}}, Dialer{mechanism: plain.Auth{User: "broker", Pass: "x"}.AsMechanism()}},
	} {
		_, address := listen(t, test.listener)
		if kind, err := test.dialer.DetectControllerKind(t.Context(), address); err != nil || kind != BarnabasController {
			t.Errorf("%s: kind %d, %v", name, kind, err)
		}
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	silent.Close()
	if kind, err := new(Dialer).DetectControllerKind(t.Context(), silent.Addr().String()); err == nil || kind != UnknownController {
		t.Errorf("no controller: kind %d, %v", kind, err)
	}
}
