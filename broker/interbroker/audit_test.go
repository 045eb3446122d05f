package interbroker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
)

func TestLoginsWithoutSASLAreAudited(t *testing.T) {
	secret := testSecret(t, "a")
	for name, tt := range map[string]struct {
		options NetworkOptions
		dialer  *Dialer
		want    []string
	}{
		"no authentication": {NetworkOptions{Authenticator: testAuthenticator{}}, &Dialer{}, nil},
		"the secret":        {NetworkOptions{Secret: secret}, &Dialer{tls: secret.Config}, []string{"TLS "}},
	} {
		t.Run(name, func(t *testing.T) {
			n, address := listen(t, tt.options)
			if _, err := dial(t, tt.dialer, address); err != nil {
				t.Fatal(err)
			}
			var got []string
			for range len(n.events) {
				if e := <-n.events; e.Outcome == audit.Succeeded {
					got = append(got, fmt.Sprint(e.Mechanism, " ", e.Principal))
				}
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("logins %q, want %q", got, tt.want)
			}
		})
	}
}

func TestLoginsLeaveRoomForDenials(t *testing.T) {
	n := NewNetwork(nil, NetworkOptions{})
	defer n.Close()
	for range maxWaitingEvents {
		n.auditLogin(&stream{}, "PLAIN", "User:alice")
	}
	n.auditDenial(&stream{}, acl.ClusterAction, errByToken)
	if got := len(n.events); got != maxWaitingEvents/2+1 {
		t.Errorf("%d events wait", got)
	}
}
