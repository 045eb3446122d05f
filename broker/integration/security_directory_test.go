//go:build peers

package integration

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

func logInByPlain(t *testing.T, b *brokertest.Broker, user, password string) *fixture.Wire {
	t.Helper()
	w := fixture.Dial(t, b)
	if resp := w.Authenticate(user, password); resp.ErrorCode != 0 {
		t.Fatalf("the login of %s gives %v", user, protocol.ErrorCode(resp.ErrorCode))
	}
	return w
}

// listTopicsByHTTP returns the status and the body of the REST API's response.
func listTopicsByHTTP(t *testing.T, b *brokertest.Broker, user, password string) string {
	t.Helper()
	r, _ := http.NewRequest("GET", "http://"+b.Address("HTTP")+"/topics", nil)
	r.SetBasicAuth(user, password)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(body)))
}

func TestAccountsAndLocalUsersStayApart(t *testing.T) {
	server := peers.StartOpenLDAP(t, peers.LDAPUser("alice"), peers.LDAPUser("carl"), peers.LDAPUser("dora"), peers.LDAPUser("node"),
		peers.LDAPGroup("ops", "uid=carl"))
	b, admin := fixture.StartWithACLs(t, append(server.Settings(), "super.users=User:alice;User:alice@EXAMPLE.COM",
		"listeners=SASL_PLAINTEXT://127.0.0.1:0,OTHER://localhost:0", "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,OTHER:SASL_PLAINTEXT",
		"listener.name.other.sasl.enabled.mechanisms=PLAIN", "listener.name.other.plain.sasl.jaas.config="+strings.Replace(fixture.PlainLogin, "bob", "dora", 1),
		"barnabas.node.principals=Account:node@EXAMPLE.COM", "barnabas.http.login.listener=SASL_PLAINTEXT", "barnabas.http.listeners=HTTP://127.0.0.1:0",
		"barnabas.sasl.close.on.password.change=true", "delegation.token.secret.key=a secret of this test")...)
	fixture.SetSCRAM(t, admin, "carl", "local")
	for _, user := range []string{"alice", "Alice", "carl", "Carl", "dora"} {
		if fixture.Dial(t, b).Authenticate(user, strings.ToLower(user)+"-secret").ErrorCode == 0 {
			t.Errorf("the local user %s logs in with the password of the directory", user)
		}
	}
	if got := listTopicsByHTTP(t, b, "carl", "local"); got != "200 []" || server.Binds("uid=") > 0 {
		t.Errorf("a SCRAM user gets %s, and the directory has got %d local passwords", got, server.Binds("uid="))
	}
	if got := listTopicsByHTTP(t, b, "node", "node-secret"); !strings.HasPrefix(got, "401") {
		t.Errorf("the account of a node gets %s", got)
	}

	account := logInByPlain(t, b, "alice@example.com", "alice-secret")
	if err := account.TryCreateTopic("other"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("an account with the name of a super user: %v", err)
	}
	token := &kmsg.CreateDelegationTokenRequest{Version: 3, OwnerPrincipalType: new("Account"), OwnerPrincipalName: new("alice@EXAMPLE.COM")}
	for _, w := range []*fixture.Wire{account, logInByPlain(t, b, "alice", "secret")} {
		if code := w.Call(token).(*kmsg.CreateDelegationTokenResponse).ErrorCode; code != kerr.DelegationTokenRequestNotAllowed.Code {
			t.Errorf("a token for an account: %v", protocol.ErrorCode(code))
		}
	}
	if err := setBrokerKey(t, admin, "listener.name.other.plain."+config.LDAPURLsKey, new("ldaps://other.invalid"), 1); err == nil {
		t.Error("a request can send the passwords to another server")
	}

	server.Kill()
	b.Restart()
	logInByPlain(t, b, "alice", "secret")
	if got := listTopicsByHTTP(t, b, "carl@example.com", "carl-secret"); !strings.HasPrefix(got, "503") {
		t.Errorf("during an outage, an account gets %s", got)
	}
}

func TestChangesReachOpenConnectionsOfAnAccount(t *testing.T) { testChangesOfAnAccount(t) }

func testChangesOfAnAccount(t *testing.T, options ...string) {
	server := peers.StartOpenLDAP(t, peers.LDAPUser("carl"), peers.LDAPGroup("ops", "uid=carl"), peers.LDAPGroups(600, "cn=ops"))
	server.Restart(peers.OpenLDAPNoSizeLimit)
	options = append(options, "barnabas.ldap.max.age.ms=8000", "barnabas.http.listeners=HTTP://127.0.0.1:0",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config="+strings.Replace(fixture.PlainLogin, ";", ` username="alice" password="secret";`, 1))
	b, admin := fixture.StartWithACLs(t, append(options, server.Settings()...)...)
	fixture.StoreACL(t, b, acl.Allow, "Group:cn=team-1,"+peers.OpenLDAPBase, acl.Read, acl.Topic("t"))
	fixture.StoreACL(t, b, acl.Deny, "Group:guests", acl.Read, acl.Topic("t"))
	w := logInByPlain(t, b, "carl", "carl-secret")
	next := quietSession(w)
	if err := setBrokerKey(t, admin, config.PrincipalGroupsKey, new("guests=Group:cn=team-599,"+peers.OpenLDAPBase)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the Deny", func() bool {
		topics := w.Call(next()).(*kmsg.FetchResponse).Topics
		return len(topics) > 0 && topics[0].Partitions[0].ErrorCode == kerr.TopicAuthorizationFailed.Code
	})
	if got := listTopicsByHTTP(t, b, "carl", "carl-secret"); got != `200 ["t"]` {
		t.Errorf("a member gets %s", got)
	}

	server.Modify("dn: cn=ops," + peers.OpenLDAPBase + "\nchangetype: delete\n")
	if _, _, err := w.Receive(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection of a former member stays open: %v", err)
	}
	if got := listTopicsByHTTP(t, b, "carl", "carl-secret"); got != "200 []" {
		t.Errorf("a former member gets %s", got)
	}
}
