package integration

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// reauthenticate runs a SASL exchange on a connection that is already authenticated (KIP-368).
func reauthenticate(t *testing.T, c *interbroker.Conn, mechanism sasl.Mechanism) error {
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Version, handshake.Mechanism = 1, mechanism.Name()
	if code := orPanic(c.Request(t.Context(), handshake)).(*kmsg.SASLHandshakeResponse).ErrorCode; code != 0 {
		t.Fatalf("the handshake fails: %v", kerr.ErrorForCode(code))
	}
	session, token, err := mechanism.Authenticate(t.Context(), "")
	for done := false; !done && err == nil; {
		request := kmsg.NewPtrSASLAuthenticateRequest()
		request.Version, request.SASLAuthBytes = 1, token
		response := orPanic(c.Request(t.Context(), request)).(*kmsg.SASLAuthenticateResponse)
		if response.ErrorCode != 0 {
			return kerr.ErrorForCode(response.ErrorCode)
		}
		done, token, err = session.Challenge(response.SASLAuthBytes)
	}
	return err
}

// startForReauthentication starts a broker whose users alice and bob have the password "a". It returns the address for clients.
func startForReauthentication(t *testing.T, settings ...string) (*brokertest.Broker, string) {
	b := brokertest.Start(t, append(settings, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+scramModule+" required;", "connection.failed.authentication.delay.ms=0",
		"barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=a];SCRAM-SHA-512=[name=bob,password=a]")...)
	return b, b.Address("SASL_PLAINTEXT")
}

func TestConnectionEndsWithThePasswordOfItsLastAuthentication(t *testing.T) {
	t.Parallel()
	b, address := startForReauthentication(t, "connections.max.reauth.ms=86400000", "barnabas.sasl.close.on.password.change=true")
	oldLogin, newLogin := scramLogin("alice", "a"), scramLogin("alice", "b")
	oldToNew := orPanic(logInWith(t, address, oldLogin))
	runUserCommand(t, "password alice --keep-old 1h", "b", "-b", b.Address())
	newToOld, late := orPanic(logInWith(t, address, newLogin)), orPanic(logInWith(t, address, newLogin))
	for c, login := range map[*interbroker.Conn]sasl.Mechanism{oldToNew: newLogin, newToOld: oldLogin} {
		if err := reauthenticate(t, c, login); err != nil || !isServed(t, c) {
			t.Fatalf("a re-authentication fails while both passwords are valid: %v", err)
		}
	}

	runUserCommand(t, "expire-old-password alice", "", "-b", b.Address())
	testkit.Eventually(t, "the connection that changed to the old password is closed", func() bool { return !isServed(t, newToOld) })
	if !isServed(t, oldToNew) {
		t.Error("the connection that changed to the new password is closed")
	}
	if err := reauthenticate(t, late, oldLogin); err != kerr.SaslAuthenticationFailed {
		t.Errorf("a re-authentication with the expired password: %v", err)
	}
}

func TestReauthenticationCannotChangeToNodePrincipal(t *testing.T) {
	t.Parallel()
	for principals, want := range map[string]error{"User:other": nil, "User:alice": kerr.SaslAuthenticationFailed} {
		_, address := startForReauthentication(t, "barnabas.su.enable=true", "super.users=User:bob", "barnabas.node.principals="+principals)
		c := orPanic(logInWith(t, address, scramLogin("bob", "a")))
		if err := reauthenticate(t, c, scramLogin("alice", "a")); err != want {
			t.Errorf("with the node principal %s: %v, want %v", principals, err, want)
		}
	}
}
