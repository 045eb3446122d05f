package protection

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	acls     = " authorizer.class.name=kafka.security.authorizer.AclAuthorizer"
	allowAll = " allow.everyone.if.no.acl.found=true"
	admin    = " super.users=User:admin listener.name.p.barnabas.anonymous.principal=User:admin"
	quorum   = " node.id=1 process.roles=broker,controller controller.listener.names=Q controller.quorum.voters=1@localhost:9"
)

// load takes the listeners, and then other settings, with spaces between them. Names that begin with S have SASL, and T has TLS.
func load(t *testing.T, text string) *config.Config {
	t.Helper()
	first, _, _ := strings.Cut(text, ":")
	c, err := config.Load(config.Options{SecureListeners: true, Overrides: strings.Fields("inter.broker.listener.name=" + first +
		" listener.security.protocol.map=S:SASL_PLAINTEXT,S2:SASL_SSL,T:SSL,T2:SSL,P:PLAINTEXT,P2:PLAINTEXT,Q:PLAINTEXT listeners=" + text)})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// suggested returns the value of the setting that an error suggests.
func suggested(err error) string {
	if err == nil {
		return ""
	}
	_, value, _ := strings.Cut(err.Error(), Key+"=")
	return value
}

func TestCheck(t *testing.T) {
	for _, tt := range []struct {
		name, before, next, want string
		stored                   Stored
	}{
		{name: "all is lost", before: "S://:1" + acls, next: "P://:2", want: "authorizer,listener:P"},
		{name: "dry run", before: "S://:1" + acls, next: "S://:1 barnabas.acl.dry.run=true" + acls, want: "authorizer"},
		{name: "default", before: "S://:1" + acls, next: "S://:1" + acls + allowAll, want: "default-deny"},
		{name: "login behind ACLs", before: "S://:1" + acls, next: "P://:1" + acls, want: "listener:P"},
		{name: "optional login", before: "S://:1", next: "S://:2 barnabas.sasl.anonymous.enable=true", want: "listener:S"},
		{name: "certificate", before: "T://:1 ssl.client.auth=required", next: "T://:1 ssl.client.auth=requested", want: "listener:T"},
		{name: "dynamic certificate", before: "T://:1 ssl.client.auth=required", next: "T://:1",
			stored: Stored{Dynamic: map[string]string{"listener.name.t.ssl.client.auth": "required"}}},
		{name: "other login", before: "S://:1", next: "T://:1 ssl.client.auth=required"},
		{name: "renamed", before: "S://:1,P://:2", next: "S2://:1,P2://:2"},
		{name: "renamed and moved", before: "S://:1,P://:2", next: "S2://:3,P2://:4"},
		{name: "swapped ports", before: "S://:1,P://:2", next: "S://:2,P://:1", want: "listener:P"},
		{name: "login is removed", before: "P://:1,S://:2", next: "P://:1"},
		{name: "login is replaced", before: "P://:1,S://:2", next: "P://:1,P2://:3", want: "listener:P2"},
		{name: "second open listener", before: "P://:1,S://:2", next: "P://:1,S://:2,P2://:3"},
		{name: "first open listener", before: "S://:1", next: "S://:1,P://:2", want: "listener:P"},
		{name: "behind ACLs", before: "S://:1" + acls, next: "S://:1,P://:2" + acls},
		{name: "behind ACLs for all", before: "S://:1" + acls, next: "S://:1,P://:2" + acls, stored: Stored{GrantsAnonymous: true}, want: "listener:P"},
		{name: "super user", before: "P://:1" + acls, next: "P://:1 super.users=User:ANONYMOUS" + acls, want: "listener:P"},
		{name: "principal is lost", before: "P://:1,P2://:2 super.users=User:ANONYMOUS listener.name.p2.barnabas.anonymous.principal=User:guest" + acls,
			next: "P://:1,P2://:2 super.users=User:ANONYMOUS" + acls, want: "listener:P2"},
		{name: "super user leaves loopback", before: "P://localhost:1,P2://:2,S://:3" + admin + acls, next: "P://:1,P2://:2,S://:3" + admin + acls,
			want: "listener:P"},
		{name: "one port for IPv4 and IPv6", before: "S://10.0.0.1:1,P://[::1]:1", next: "S://10.0.0.1:1,P://[::1]:1"},
		{name: "leaves loopback", before: "P://localhost:1,S://:2", next: "P://:1", want: "listener:P"},
		{name: "never protected", before: "P://localhost:1", next: "P2://:2"},
		{name: "first authorizer", before: "P://:1", next: "P://:1,S://:2 super.users=User:ANONYMOUS" + acls + allowAll},
		{name: "console", before: "P://:1,S://:2 barnabas.console.listener=HTTP://:3", next: "P://:1 barnabas.console.listener=HTTP://:3", want: "listener:CONSOLE"},
		{name: "first controller listener", before: "S://:1", next: "S://:1,Q://:9" + quorum},
		{name: "secret", before: "S://:1,Q://:9 barnabas.cluster.secret=0123456789abcdef0123456789abcdef" + quorum, next: "S://:1,Q://:9" + quorum,
			want: "listener:Q"},
		{name: "controller listener is replaced", before: "S://:1,S2://:8" + quorum + " controller.listener.names=S2 controller.quorum.voters=1@localhost:8",
			next: "S://:1,Q://:9" + quorum, want: "listener:Q"},
		{name: "one of two is allowed", before: "S://:1" + acls, next: "P://:1 " + Key + "=authorizer@x", want: "authorizer@x,listener:P"},
		{name: "left in the file", before: "P://:1 " + Key + "=authorizer" + acls, next: "P://:1 " + Key + "=authorizer", want: "authorizer@2"},
	} {
		before := Of(load(t, tt.before), tt.stored)
		if _, err := Check(before, load(t, tt.next), tt.stored, "before"); suggested(err) != tt.want {
			t.Errorf("%s: want %q, got %v", tt.name, tt.want, err)
		}
		allowed := load(t, tt.next+" "+Key+"="+tt.want)
		for _, from := range []State{before, Of(allowed, tt.stored)} {
			if _, err := Check(from, allowed, tt.stored, "before"); err != nil {
				t.Errorf("%s, with the setting: %v", tt.name, err)
			}
		}
	}
}

func TestCheckInCluster(t *testing.T) {
	for _, tt := range []struct {
		name, next, want       string
		brokers                []string // with the ids 1, 2, ...; the node has the id 2
		onlyEndpoints, hasLogs bool
		fenced                 int32
	}{
		{name: "first broker", next: "P://:1"},
		{name: "new", brokers: []string{"S://:1" + acls}, next: "P://:1", want: "authorizer,listener:P"},
		{name: "ACLs are left over", brokers: []string{"P://:1"}, next: "P://:1"},
		{name: "new disk", brokers: []string{"P://:1", "P://:1" + acls}, next: "P://:1", want: "authorizer"},
		{name: "rolling change", brokers: []string{"P://:1" + acls, "", "P://:1"}, next: "P://:1"},
		{name: "retired broker", brokers: []string{"P://:1" + acls, "", "P://:1"}, fenced: 3, next: "P://:1", want: "authorizer"},
		{name: "all are down", brokers: []string{"P://:1" + acls}, fenced: 1, next: "P://:1", want: "authorizer"},
		{name: "new on ZooKeeper", brokers: []string{"S://:1"}, onlyEndpoints: true, next: "S://:1,P://:2", want: "authorizer,listener:P"},
		{name: "migration", brokers: []string{"S://:1"}, onlyEndpoints: true, hasLogs: true, next: "S://:1,P://:2" + acls + allowAll},
		{name: "migration with a dry run", hasLogs: true, next: "S://:1 barnabas.acl.dry.run=true" + acls},
		{name: "migration without the authorizer", brokers: []string{"S://:1"}, onlyEndpoints: true, hasLogs: true, next: "S://:1", want: "authorizer"},
		{name: "and without other brokers", hasLogs: true, next: "S://:1", want: "authorizer"},
		{name: "and on purpose", hasLogs: true, next: "S://:1 " + Key + "=authorizer"},
		{name: "and with an empty disk", next: "S://:1 zookeeper.connect=zk", want: "authorizer"},
		{name: "and with its own registration", brokers: []string{"", "S://:1"}, onlyEndpoints: true, hasLogs: true, next: "S://:1", want: "authorizer"},
		{name: "migration without SASL", brokers: []string{"S://:1"}, onlyEndpoints: true, hasLogs: true, next: "P://:1" + acls + allowAll, want: "listener:P"},
		{name: "new without the list", brokers: []string{"S://:1" + acls + list + "a=User:eve"}, next: "S://:1" + acls, want: "groups"},
		{name: "new disk without the attribute", brokers: []string{"", "T://:1" + certs + acls + attribute}, next: "T://:1" + certs + acls, want: "groups:T"},
		{name: "upgrade", brokers: []string{"", "S://:1"}, onlyEndpoints: true,
			next: "S://:1,P://:2 advertised.listeners=S://:1 barnabas.sasl.anonymous.enable=true" + acls},
		{name: "upgrade without SASL", brokers: []string{"", "S://:1"}, onlyEndpoints: true, next: "P://:1" + acls + allowAll, want: "listener:P"},
	} {
		records := []metadata.Record{&metadata.ACLRecord{ACL: metadata.ACL{ID: protocol.NewUUID(), ResourceType: acl.TopicResource, ResourceName: "t",
			PatternType: acl.Literal, Principal: plain, Host: "*", Operation: acl.Read, Permission: acl.Deny}}}
		for i, text := range tt.brokers {
			if text == "" {
				continue
			}
			c := load(t, text)
			l := c.Broker().Listeners[0]
			b := metadata.Broker{ID: int32(i + 1), Endpoints: []metadata.Endpoint{{Name: l.Name, SecurityProtocol: metadata.SecurityProtocol(l.Protocol)}}}
			b.Fenced = b.ID == tt.fenced
			if !tt.onlyEndpoints {
				b.Features = []metadata.FeatureRange{Feature(c)}
			}
			records = append(records, &metadata.BrokerRecord{Broker: b})
		}
		if _, err := CheckInCluster(imageOf(t, records...), 2, load(t, tt.next), nil, !tt.hasLogs); suggested(err) != tt.want {
			t.Errorf("%s: want %q, got %v", tt.name, tt.want, err)
		}
	}
}

func imageOf(t *testing.T, records ...metadata.Record) *metadata.Image {
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	return image
}

func TestStoredFormOfState(t *testing.T) {
	const want = `{"authorizer":true,"defaultDeny":true,"listeners":[{"name":"S","kind":"kafka","port":1,"local":true,"anonymous":"rejected",` +
		`"logins":{"LDAP password":["account","DNs","primary group"],"access token":["claim c"],"local password":null,` +
		`"ticket":["DNs","SIDs","account","primary group"]}}],"listed":["a"],"allowed":["x"]}`
	const groups = logins + "GSSAPI,PLAIN,OAUTHBEARER" + pac + byDN + tie + realms + claim + "c" + list + "a=User:eve"
	if got, err := json.Marshal(Of(load(t, "S://localhost:1 "+Key+"=x"+acls+groups), Stored{})); string(got) != want {
		t.Errorf("got %s, error %v", got, err)
	}
}
