//go:build peers

package integration

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// tryCall returns nil if the broker closes the connection. The request has no tagged fields.
func tryCall(w *fixture.Wire, req kmsg.Request) kmsg.Response {
	w.Conn.Write(w.Frame(req))
	resp := req.ResponseKind()
	if _, body, err := w.Receive(); err != nil || resp.ReadFrom(body) != nil {
		return nil
	}
	return resp
}

// accessToTopic returns "allowed", "denied" or "closed" for the topic t.
func accessToTopic(w *fixture.Wire) string {
	resp, ok := tryCall(w, &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}).(*kmsg.MetadataResponse)
	switch {
	case !ok:
		return "closed"
	case resp.Topics[0].ErrorCode != 0:
		return "denied"
	}
	return "allowed"
}

// accessByTicket is like accessToTopic after a login with a keytab, which can also be "rejected".
func accessByTicket(w *fixture.Wire, kdc *kerberostest.KDC, user string) string {
	client, err := kerberos.NewClient(kerberos.ClientOptions{Keytab: kdc.KeytabPath(user), Principal: user, Krb5Conf: kdc.Conf(), ServiceName: "kafka"})
	if err != nil {
		return err.Error()
	}
	session, token, err := client.Authenticate(w.T.Context(), "localhost")
	w.Call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "GSSAPI"})
	for isDone := false; !isDone && err == nil; {
		resp, ok := tryCall(w, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: token}).(*kmsg.SASLAuthenticateResponse)
		if !ok {
			return "closed"
		}
		if resp.ErrorCode != 0 {
			return "rejected"
		}
		isDone, token, err = session.Challenge(resp.SASLAuthBytes)
	}
	if err != nil {
		return err.Error()
	}
	return accessToTopic(w)
}

// The directory denies the topic to bob and carl by a group, and to erin by her account. bob also has a password of PLAIN, and carl
// and ghost have one of SCRAM. ghost has no account, and neither has the super user alice.
func TestTiedListenerLooksUpTicketsAndCertificates(t *testing.T) {
	server := peers.StartOpenLDAP(t, peers.LDAPUser("bob"), peers.LDAPUser("carl"), peers.LDAPUser("dora"), peers.LDAPUser("erin"),
		peers.LDAPGroup("guests", "uid=carl", "uid=bob"))
	kdc, files := kerberostest.StartKDC(t), fixture.NewTLSFiles(t)
	for _, user := range []string{"kafka/localhost", "alice", "ALICE", "bob", "BOB", "carl", "carl/admin", "dora", "erin", "ghost"} {
		kdc.AddService(user)
	}
	t.Setenv("KRB5_CONFIG", kdc.Conf())
	jaas := fmt.Sprintf(`.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=%q principal="kafka/localhost";`,
		kdc.KeytabPath("kafka/localhost"))
	b, admin := fixture.StartWithACLs(t, append(append(server.Settings(), files.Options()...), "barnabas.ldap.lookup.enable=true",
		"barnabas.ldap.kerberos.realms="+kerberostest.Realm, "barnabas.ldap.certificate.authorities=CN=other; CN=test CA", "barnabas.ldap.max.age.ms=8000",
		"listeners=SASL_PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,OTHER://127.0.0.1:0", "barnabas.http.listeners=HTTPS://127.0.0.1:0",
		"listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,SSL:SSL,OTHER:SASL_SSL", "ssl.client.auth=required",
		"ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/", "sasl.enabled.mechanisms=PLAIN,GSSAPI", "listener.name.sasl_plaintext"+jaas,
		"listener.name.other.sasl.enabled.mechanisms=GSSAPI", "listener.name.other"+jaas, "listener.name.other.barnabas.ldap.kerberos.realms=OTHER.COM",
		"listener.name.other.ssl.client.auth=required", "listener.name.other.barnabas.sasl.certificate.enable=true",
		"listener.name.other.barnabas.ldap.certificate.authorities=CN=other")...)
	fixture.StoreACL(t, b, acl.Allow, "User:*", acl.Describe, acl.Topic("t"))
	fixture.StoreACL(t, b, acl.Deny, "Group:cn=guests,"+peers.OpenLDAPBase, acl.All, acl.Topic("t"))
	fixture.StoreACL(t, b, acl.Deny, "Account:erin@EXAMPLE.COM", acl.All, acl.Topic("t"))
	fixture.SetSCRAM(t, admin, "carl", "a password of carl")
	fixture.SetSCRAM(t, admin, "ghost", "a password of ghost")
	dial := func(listener, user string) *fixture.Wire {
		w := fixture.DialAddress(t, b.Address(listener))
		w.Conn = tls.Client(w.Conn, files.Client(t, user))
		return w
	}
	expect := func(byUser map[string]string) {
		t.Helper()
		for user, want := range byUser {
			got := accessByTicket(fixture.Dial(t, b), kdc, user) + " " + accessToTopic(dial("SSL", user)) + " " + accessByHTTPS(b, files.Client(t, user))
			if got != want {
				t.Errorf("the ticket, the certificate and HTTPS of %s give %q, want %q", user, got, want)
			}
		}
	}
	const allowed, denied = "allowed allowed allowed", "denied denied denied"
	expect(map[string]string{"dora": allowed, "bob": denied, "BOB": denied, "carl": denied, "erin": denied, "ghost": "rejected closed 403",
		"carl/admin": "denied closed 403", "alice": allowed, "ALICE": "rejected closed 403"})
	for user, want := range map[string]string{"dora": "rejected closed", "bob": "rejected closed", "carl": "rejected closed", "alice": "allowed allowed"} {
		if got := accessByTicket(dial("OTHER", user), kdc, user) + " " + accessToTopic(dial("OTHER", user)); got != want {
			t.Errorf("a realm and an authority that are not named give %s %q", user, got)
		}
	}

	byTicket, byCertificate := fixture.Dial(t, b), dial("SSL", "dora")
	accessByTicket(byTicket, kdc, "dora")
	accessToTopic(byCertificate)
	server.Modify("dn: uid=dora," + peers.OpenLDAPBase + "\nchangetype: delete\n")
	testkit.Eventually(t, "the end of both sessions", func() bool { return accessToTopic(byTicket) == "closed" && accessToTopic(byCertificate) == "closed" })

	server.Kill()
	b.Restart()
	expect(map[string]string{"alice": allowed, "bob": "closed closed 503", "carl": "closed closed 503", "kafka/localhost": "allowed closed 503"})
	byPassword := fixture.Dial(t, b)
	if resp := byPassword.Authenticate("bob", "other"); resp.ErrorCode != 0 || accessToTopic(byPassword) != "allowed" {
		t.Errorf("the local user cannot log in with his password: %+v", resp)
	}
}

// accessByHTTPS is like accessToTopic for the REST API. It returns the status of a failure.
func accessByHTTPS(b *brokertest.Broker, certificate *tls.Config) string {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: certificate, DisableKeepAlives: true}}
	resp, err := client.Get("https://" + b.Address("HTTPS") + "/topics")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return cmp.Or(map[string]string{`["t"]`: "allowed", "[]": "denied"}[strings.TrimSpace(string(body))], fmt.Sprint(resp.StatusCode))
}
