package cli

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestClientIDComesFromTheProperties(t *testing.T) {
	for want, properties := range map[string][]string{"barnabas": nil, "billing": {"client.id=billing"}} {
		e := &env{Env: &session.Env{Properties: properties, Timeout: time.Minute}}
		cl, err := e.Connect()
		if err != nil {
			t.Fatal(err)
		}
		if got := cl.OptValue(kgo.ClientID); got != want {
			t.Errorf("with %v the client id is %v, want %s", properties, got, want)
		}
		cl.Close()
	}
}
