package securityreport

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
)

func safeCluster() *cluster {
	return &cluster{allResponded: true, acls: acl.NewSnapshot(nil), brokers: []*facts.Broker{{KeepsPasswordTimes: true,
		Summary: facts.Summary{ID: 1, AuditLog: true, EncryptionKey: true, Authorizer: &facts.Authorizer{SuperUsers: []string{"User:admin"}},
			Listeners: []facts.Listener{{Name: "CLIENTS", Logins: []string{"SCRAM-SHA-512"}}}}}}}
}

// The rows are those of "What is trusted" in the threat model, and the permissions that lead to a super user's.
func TestEachWayToASuperUserIsAFinding(t *testing.T) {
	now := time.Now()
	allow := func(op acl.Operation, r acl.Resource) func(*cluster) {
		return func(c *cluster) {
			c.acls = c.acls.Apply([]acl.Binding{{ResourceType: r.Type, ResourceName: r.Name, PatternType: acl.Literal, Principal: "User:eve",
				Host: "*", Operation: op, Permission: acl.Allow}}, nil)
		}
	}
	broker := func(change func(*facts.Broker)) func(*cluster) { return func(c *cluster) { change(c.brokers[0]) } }
	login := func(name string) func(*cluster) {
		return broker(func(b *facts.Broker) { b.Listeners[0].Logins = []string{name} })
	}
	for _, tt := range []struct {
		change     func(*cluster)
		kind, text string
	}{
		{func(*cluster) {}, KindTrusted, "root and the broker's user on each node can do everything, and so can the super users User:admin"},
		{broker(func(b *facts.Broker) { b.Listeners[0].GroupsFrom = []string{"LDAP"} }), KindTrusted, "the directory can give a client any account"},
		{allow(acl.Alter, acl.Cluster()), "broad-acl", "User:eve Alter"},
		{allow(acl.All, acl.Cluster()), "broad-acl", "User:eve All"},
		{allow(acl.AlterConfigs, acl.Cluster()), "broad-acl", "log in as a super user"},
		{allow(acl.ClusterAction, acl.Cluster()), "broad-acl", "User:eve ClusterAction"},
		{allow(acl.CreateTokens, acl.User("User:admin")), "broad-acl", "logs in as that user"},
		{allow(acl.All, acl.User("User:admin")), "broad-acl", "logs in as that user"},
		{allow(acl.DescribeTokens, acl.User("*")), "broad-acl", "secrets of delegation tokens"},
		{allow(acl.Describe, acl.DelegationToken("*")), "broad-acl", "secrets of delegation tokens"},
		{allow(acl.Read, acl.Topic("*")), "broad-acl", "Read on every Topic"},
		{login("certificate"), KindTrusted, "each authority in its trust store"},
		{login("OAUTHBEARER with certificate"), KindTrusted, "the issuer of access tokens"},
		{login("access token"), KindTrusted, "the issuer of access tokens"},
		{login("GSSAPI"), KindTrusted, "the Kerberos KDC"},
		{broker(func(b *facts.Broker) { b.Listeners[0].WithoutDirectoryGroups = []string{"certificates"} }), "directory", "no effect on certificates"},
		{login("certificate"), "revocation", "no revocation list"},
		{broker(func(b *facts.Broker) {
			b.Listeners[0].RevocationLists = []facts.RevocationList{{Issuer: "CN=ca", NextUpdate: now.Add(-time.Hour)}}
		}), "revocation", "CN=ca is out of date"},
		{broker(func(b *facts.Broker) { b.KeepsPasswordTimes = false }), KindTrusted, "ZooKeeper"},
		{broker(func(b *facts.Broker) { b.TrustedProxies = []string{"10.0.0.0/8"} }), KindTrusted, "proxies at 10.0.0.0/8"},
		{broker(func(b *facts.Broker) { b.HasObjectStore, b.EncryptionKey = true, false }), "object-store", "ACLs of a restore"},
		{broker(func(b *facts.Broker) { b.Mirrors = []facts.Mirror{{Name: "m"}} }), KindTrusted, "source of mirror m"},
		{broker(func(b *facts.Broker) { b.Mirrors = []facts.Mirror{{Name: "m", CopiesACLs: true}} }), "mirror", "who may use"},
		{broker(func(b *facts.Broker) { b.AuditLog = false }), "audit", "no audit log"},
		{broker(func(b *facts.Broker) {
			b.Tokens = []facts.Tokens{{Owner: "User:admin", Requester: "User:eve", OfSuperUser: true, Count: 1}}
		}), "token", "User:eve has created 1 delegation token with the permissions of the super user User:admin"},
	} {
		c := safeCluster()
		tt.change(c)
		r := c.report(now, Limits{})
		if !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Kind == tt.kind && strings.Contains(f.Text, tt.text) }) {
			t.Errorf("no finding %s with %q in %+v", tt.kind, tt.text, r.Findings)
		}
		if tt.kind != KindTrusted && !r.NeedsAction() {
			t.Errorf("%q needs no action", tt.text)
		}
	}

	c := safeCluster()
	c.brokers[0].HidesTokenSecrets = true
	allow(acl.DescribeTokens, acl.User("*"))(c)
	if r := c.report(now, Limits{}); r.NeedsAction() || len(r.OtherACLs) != 1 {
		t.Errorf("a safe cluster has %+v, and the ACLs %q", r.Findings, r.OtherACLs)
	}
}

// A broker on ZooKeeper does not start with a key, so that advice would stop the cluster.
func TestKeyIsAdvisedOnlyWhereABrokerAcceptsOne(t *testing.T) {
	for _, cannotEncrypt := range []bool{false, true} {
		c := safeCluster()
		c.topics = []Topic{{Name: "orders", Encrypted: new(false)}}
		c.brokers[0].EncryptionKey, c.brokers[0].CannotEncrypt = false, cannotEncrypt
		findings := c.report(time.Now(), Limits{}).Findings
		advisesKey := slices.ContainsFunc(findings, func(f Finding) bool { return strings.Contains(f.Advice, "barnabas key create") })
		if advisesKey == cannotEncrypt {
			t.Errorf("the store cannot encrypt: %v; findings: %+v", cannotEncrypt, findings)
		}
	}
}
