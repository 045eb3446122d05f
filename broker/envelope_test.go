package broker_test

import (
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// envelopeFor returns the request with which a broker represents the user bob at an address.
func envelopeFor(address string) *kmsg.EnvelopeRequest {
	return &kmsg.EnvelopeRequest{RequestPrincipal: []byte("\x00\x00\x05User\x04bob\x00\x00"), ClientHostAddress: net.ParseIP(address).To4()}
}

// dialWithSASL returns a connection that has logged in.
func dialWithSASL(t *testing.T, b *brokertest.Broker, m sasl.Mechanism) *fixture.Wire {
	t.Helper()
	w := fixture.Dial(t, b)
	w.Call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: m.Name()})
	session, token, err := m.Authenticate(t.Context(), "")
	for done := false; err == nil && !done; {
		resp := w.Call(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: token}).(*kmsg.SASLAuthenticateResponse)
		done, token, err = session.Challenge(resp.SASLAuthBytes)
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestDelegationTokenCannotRepresentAClient(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	token := fixture.CreateToken(t, fixture.PlainClient(t, b, "alice", "secret"), "", -1)
	byToken := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	for want, login := range map[protocol.ErrorCode]sasl.Mechanism{
		protocol.None:                          plain.Auth{User: "alice", Pass: "secret"}.AsMechanism(),
		protocol.ErrClusterAuthorizationFailed: byToken.AsSha256Mechanism(),
	} {
		resp := dialWithSASL(t, b, login).Call(envelopeFor("192.0.2.1")).(*kmsg.EnvelopeResponse)
		if got := protocol.ErrorCode(resp.ErrorCode); got != want {
			t.Errorf("%s: %v, want %v", login.Name(), got, want)
		}
	}
}

func TestRepresentedConnectionCountsForItsClient(t *testing.T) {
	const most = 8
	b := brokertest.Start(t, "max.connections.per.ip=8")
	for _, client := range []string{"192.0.2.1", "192.0.2.2"} {
		for range most {
			if resp := fixture.Dial(t, b).Call(envelopeFor(client)).(*kmsg.EnvelopeResponse); resp.ErrorCode != 0 {
				t.Fatalf("%+v", resp)
			}
		}
		w := fixture.Dial(t, b)
		w.Send(envelopeFor(client))
		if _, _, err := w.Receive(); err == nil {
			t.Errorf("%s has more connections than max.connections.per.ip", client)
		}
	}
}

// Both brokers deny the record. The one that the HTTP client has not connected to must name the same listener.
func TestOtherBrokerRecordsListenerAndAddressOfHTTPClient(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	brokers := brokertest.StartCluster(t, 2, fixture.AuthorizerOption, "super.users=User:root", "barnabas.address.principals=127.0.0.0/8=User:root",
		"barnabas.audit.log.file="+path, "barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.http.trusted.proxies=127.0.0.1")
	brokers[0].CreateTopics(brokertest.Topic{Name: "orders", Partitions: 2})
	allowed := []metadata.ACL{
		{ResourceType: acl.TopicResource, ResourceName: "orders", PatternType: acl.Literal,
			Principal: "User:ANONYMOUS", Host: "*", Operation: acl.Describe, Permission: acl.Allow},
		{ResourceType: acl.TopicResource, ResourceName: "other", PatternType: acl.Literal,
			Principal: "User:ANONYMOUS", Host: "*", Operation: acl.Write, Permission: acl.Allow},
	}
	if _, err := inspect.Store(brokers[0]).CreateACLs(t.Context(), allowed); err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, brokers...)
	for _, partition := range []string{"0", "1"} {
		url := "http://" + brokers[0].Address("HTTP") + "/topics/orders/partitions/" + partition
		r, _ := http.NewRequestWithContext(t.Context(), "POST", url, strings.NewReader(`{"records":[{"value":1}]}`))
		r.Header.Set("Content-Type", "application/vnd.kafka.json.v2+json")
		r.Header.Set("X-Forwarded-For", "192.0.2.1")
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != http.StatusForbidden {
			t.Fatalf("status %d: %s", response.StatusCode, body)
		}
	}
	denials := slices.DeleteFunc(fixture.AuditEvents(t, path), func(e audit.Event) bool { return e.API != "Produce" })
	if len(denials) != 2 {
		t.Fatalf("the denials are %+v", denials)
	}
	for _, e := range denials {
		if e.Listener != "HTTP" || e.Peer != "192.0.2.1" {
			t.Errorf("%+v", e)
		}
	}
}
