package interbroker

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/auth"
)

type testAuthenticator struct{ gate *auth.GateOptions }

func (testAuthenticator) TLS() *tls.Config { return nil }
func (testAuthenticator) CertificateIdentity(tls.ConnectionState, netip.Addr) (auth.Identity, error) {
	return auth.Identity{Principal: auth.Anonymous}, nil
}
func (a testAuthenticator) Gate() *auth.GateOptions                             { return a.gate }
func (testAuthenticator) CertificateValidity(tls.ConnectionState) auth.Validity { return nil }
func (testAuthenticator) AnonymousPrincipal(netip.Addr) (auth.Principal, bool) {
	return auth.Anonymous, false
}

func testSecret(t *testing.T, text string) *Secret {
	t.Helper()
	s, err := NewSecret(auth.NewSecret(strings.Repeat(text, minSecretLength)))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyNodesOfTheClusterOpenStreams(t *testing.T) {
	users, err := auth.ParsePlainUsers(map[string]string{"user_broker": "broker-secret", "user_alice": "alice-secret"}, auth.NewHashing())
	if err != nil {
		t.Fatal(err)
	}
	gate := &auth.GateOptions{Mechanisms: []auth.Mechanism{auth.NewPlain(users)}, APIVersionsMax: 4, Now: time.Now}
	byPassword := NetworkOptions{Authenticator: testAuthenticator{gate}, Authorize: func(p auth.Principal, _ netip.Addr) error {
		if p != auth.User("broker") {
			return errors.New("it is a client")
		}
		return nil
	}}
	logIn := func(user, password string) *Dialer {
		return &Dialer{mechanism: plain.Auth{User: user, Pass: password}.AsMechanism()}
	}
	secret := testSecret(t, "a")
	for name, tt := range map[string]struct {
		options  NetworkOptions
		dialer   *Dialer
		rejected string // part of the error; empty if it gets in
	}{
		"plaintext, as a file says": {NetworkOptions{}, &Dialer{}, ""},
		"plaintext without permission": {NetworkOptions{Authorize: func(auth.Principal, netip.Addr) error { return errors.New("denied") }},
			&Dialer{}, "CLUSTER_AUTHORIZATION_FAILED"},
		"a password":          {byPassword, logIn("broker", "broker-secret"), ""},
		"a wrong password":    {byPassword, logIn("broker", "guess"), "Authentication failed"},
		"a client's password": {byPassword, logIn("alice", "alice-secret"), "CLUSTER_AUTHORIZATION_FAILED"},
		"no password":         {byPassword, &Dialer{}, "EOF"},
		"the secret":          {NetworkOptions{Secret: secret}, &Dialer{tls: testSecret(t, "a").Config}, ""},
		"another secret":      {NetworkOptions{Secret: secret}, &Dialer{tls: testSecret(t, "b").Config}, "another barnabas.cluster.secret"},
		"no secret":           {NetworkOptions{Secret: secret}, &Dialer{}, "connect to"},
		"a certificate of another kind": {NetworkOptions{Secret: secret},
			&Dialer{tls: func() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }}, "certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			tt.options.Dialer = tt.dialer
			n := NewNetwork(listener, tt.options)
			defer n.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			conn, err := n.Dial(ctx, listener.Addr().String())
			if tt.rejected != "" {
				if err == nil {
					conn.Close()
					t.Fatal("a stream was opened")
				}
				if !strings.Contains(err.Error(), tt.rejected) {
					t.Errorf("rejected with %v, not %q", err, tt.rejected)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			other, err := n.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			conn.Write([]byte("hello"))
			got := make([]byte, 5)
			if _, err := io.ReadFull(other, got); err != nil || string(got) != "hello" {
				t.Errorf("%q, %v", got, err)
			}
		})
	}
}

// While the secret is changed, a node with both secrets reaches all others and is reached by them. Nodes with only the old
// and only the new one do not reach each other.
func TestSecretIsChangedNodeByNode(t *testing.T) {
	newer, older := testSecret(t, "n"), testSecret(t, "o")
	both := &Secret{keys: append(slices.Clone(newer.keys), older.keys...)}
	nodes := map[string]*Secret{"old": older, "both": both, "new": newer}
	for from, dialing := range nodes {
		for to, listening := range nodes {
			_, address := listen(t, NetworkOptions{Secret: listening})
			conn, err := dial(t, &Dialer{tls: dialing.Config}, address)
			if err == nil {
				conn.Close()
			}
			if apart := from != to && from != "both" && to != "both"; apart != errors.Is(err, errOtherSecret) || (!apart && err != nil) {
				t.Errorf("%s to %s: %v", from, to, err)
			}
		}
	}
}

func TestAShortSecretIsRejected(t *testing.T) {
	if _, err := NewSecret(auth.NewSecret("changeit")); err == nil {
		t.Error("taken")
	}
}
