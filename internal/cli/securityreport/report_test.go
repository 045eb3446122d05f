package securityreport

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// readPermissions finds the operations in a table as its note describes.
func readPermissions(permissions []Permission, principal, topic string, address netip.Addr) []string {
	for _, name := range []string{principal, acl.WildcardPrincipal} {
		var best *Permission
		for _, r := range permissions {
			applies := r.Principal == name && (slices.Contains(r.Topics, topic) || slices.Contains(r.Topics, "*")) &&
				(r.Host == "*" || networkOf(r.Host).Contains(address))
			if applies && (best == nil || networkOf(r.Host).Bits() > networkOf(best.Host).Bits()) {
				best = &r
			}
		}
		if best != nil {
			return best.Operations
		}
	}
	return nil
}

func TestPermissionsAgreeWithTheAuthorizer(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	groups, _ := acl.ParseGroups("ops=User:a|User:c")
	topics := []Topic{{Name: "t"}, {Name: "t1"}, {Name: "t2"}, {Name: "u"}}
	for range 500 {
		var list []acl.Binding
		for range random.IntN(10) {
			b := acl.Binding{ResourceType: acl.TopicResource, ResourceName: pick(random, "t", "t1", "t2", "*"), PatternType: pick(random, acl.Literal, acl.Prefixed),
				Principal: pick(random, "User:a", "User:b", "User:root", "User:*", "Group:ops"),
				Host:      pick(random, "*", "*", "10.0.0.0/8", "10.0.0.0/24", "10.0.0.0", "::/0", "name"),
				Operation: pick(random, acl.Read, acl.Write, acl.Describe, acl.All), Permission: pick(random, acl.Allow, acl.Allow, acl.Deny)}
			if random.IntN(6) == 0 {
				b.ResourceType, b.ResourceName, b.Operation = acl.ClusterResource, acl.Cluster().Name, acl.ClusterAction
			}
			list = append(list, b)
		}
		a := acl.NewStandardAuthorizer(acl.Options{SuperUsers: []auth.Principal{auth.User(pick(random, "root", "*"))},
			Groups: groups, ProtectedTopics: []string{"t2"},
			AllowEveryoneIfNoACLFound: pick(random, true, false), BrokersProveSecret: pick(random, true, false), DryRun: random.IntN(20) == 0})
		a.Swap(acl.NewSnapshot(slices.Values(list)))
		permissions := allPermissions(facts.NewAuthorizer(a.Options()), a.Snapshot(), topics)
		for range 60 {
			who, topic := auth.User(pick(random, "a", "b", "c", "root", "other")), pick(random, topics...).Name
			address := netip.MustParseAddr(pick(random, "10.0.0.0", "10.0.0.9", "10.9.9.9", "192.0.2.1", "::1"))
			listed := readPermissions(permissions, who.String(), topic, address)
			for _, op := range acl.TopicResource.Operations() {
				if want := a.Authorize(who, address, op, acl.Topic(topic)).Allowed; want != (slices.Contains(listed, op.Name()) || slices.Contains(listed, "All")) {
					t.Fatalf("%v from %v, %v on %s: want %t\nACLs: %v\npermissions: %v", who, address, op, topic, want, list, permissions)
				}
			}
		}
	}
}

func TestCommandsAreGivenOnlyWhereTheyAreSafe(t *testing.T) {
	now := time.Now()
	unused := acl.Binding{ResourceType: acl.TopicResource, ResourceName: "t", PatternType: acl.Literal,
		Principal: "User:a", Host: "*", Operation: acl.Read, Permission: acl.Allow}
	broad, padded := unused, unused
	broad.Principal = "User:*"
	padded.Principal, padded.ResourceName = "User:*", " t"
	for _, tt := range []struct {
		name   string
		change func(*cluster)
		want   string
	}{
		{"unused on all brokers", func(*cluster) {}, unused.DeleteCommand().Text()},
		{"used on one broker", func(c *cluster) { c.brokers[1].UnusedACLs = nil }, ""},
		{"a broker is down", func(c *cluster) { c.allResponded = false }, ""},
		{"a broker has just started", func(c *cluster) { c.brokers[1].Started = now }, ""},
		{"a broker has restarted, and remembers", func(c *cluster) {
			c.brokers[1].Started, c.brokers[1].UseKnownSince, c.brokers[1].UnusedACLs[0].Since = now, now.AddDate(0, 0, -9), now.AddDate(0, 0, -8)
		}, unused.DeleteCommand().Text()},
		{"used before a restart", func(c *cluster) { c.brokers[1].UnusedACLs[0].Since = now.AddDate(0, 0, -1) }, ""},
		{"another ACL implies it", func(c *cluster) {
			all := unused
			all.Operation = acl.All
			c.acls = c.acls.Apply([]acl.Binding{all}, nil)
		}, ""},
		{"the topic would be open", func(c *cluster) { c.brokers[1].Authorizer.AllowEveryone = true }, ""},
		{"the topic is protected", func(c *cluster) { c.brokers[1].Authorizer.ProtectedTopics = []string{"t"} }, ""},
		{"a broad ACL hides the use", func(c *cluster) { c.acls = c.acls.Apply([]acl.Binding{broad}, nil) }, broad.DeleteCommand().Text()},
		{"the command would delete another ACL", func(c *cluster) { c.acls = c.acls.Apply([]acl.Binding{padded}, []acl.Binding{unused}) }, ""},
		{"passwords", func(c *cluster) {
			c.acls = nil
			c.brokers[0].Passwords = []facts.Password{{User: "new", Set: now},
				{User: "old", Set: now.AddDate(-2, 0, 0)}, {User: "unknown"}, {User: "p", Mechanism: "PLAIN"}}
		}, "barnabas user password old --generate" + "barnabas user password unknown --generate"},
		{"topics", func(c *cluster) {
			c.acls = nil
			c.topics = []Topic{{Name: "-plain", Encrypted: new(false)}, {Name: "sealed", Encrypted: new(true)}, {Name: "unknown"}}
		}, "barnabas config set topic -- -plain barnabas.encryption=true"},
	} {
		c := &cluster{allResponded: true, acls: acl.NewSnapshot(slices.Values([]acl.Binding{unused}))}
		for id := range int32(2) {
			c.brokers = append(c.brokers, &facts.Broker{UnusedACLs: []facts.UnusedACL{{Binding: unused}}, KeepsPasswordTimes: true,
				Summary: facts.Summary{ID: id, Started: now.AddDate(0, 0, -8), Authorizer: &facts.Authorizer{}, EncryptionKey: true}})
		}
		tt.change(c)
		got := ""
		for _, f := range c.report(now, Limits{PasswordDays: 365, UnusedDays: 7}).Findings {
			got += f.Command
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestReportOfAClusterWithAStoppedBroker(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	brokers[2].Stop()
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address()))
	if err != nil {
		t.Fatal(err)
	}
	a := ops.NewAdmin(client, time.Minute, func(options ...kgo.Opt) (*kgo.Client, error) {
		return kgo.NewClient(append(options, adminapi.ClientOption())...)
	})
	defer a.Close()
	began := time.Now().Truncate(time.Second)
	if err := ops.SetScram(t.Context(), a.AsClient(),
		"alice", []ops.ScramUpsertion{{Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "a password of alice"}}, nil); err != nil {
		t.Fatal(err)
	}
	r, err := Collect(t.Context(), a, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Brokers) != 2 || !strings.Contains(join(r.NotSeen), "broker 3: it is down") {
		t.Fatalf("%d brokers; not seen: %q", len(r.Brokers), r.NotSeen)
	}
	for _, kind := range []string{"Kafka", "controller", "HTTP"} {
		if !slices.ContainsFunc(r.Brokers[0].Listeners, func(l facts.Listener) bool { return l.Kind == kind }) {
			t.Errorf("no %s listener in %v", kind, r.Brokers[0].Listeners)
		}
	}
	if len(r.Passwords) != 1 || r.Passwords[0].Set.Before(began) {
		t.Errorf("passwords: %v", r.Passwords)
	}
}

func TestRevokedCertificateOfABrokerIsAFinding(t *testing.T) {
	r := &Report{Brokers: []facts.Summary{{Listeners: []facts.Listener{{Name: "A"}, {Name: "B", Revoked: true}}}}}
	r.checkCertificates()
	if len(r.Findings) != 1 {
		t.Error(r.Findings)
	}
}
