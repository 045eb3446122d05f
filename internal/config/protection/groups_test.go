package protection

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	list      = " barnabas.acl.principal.groups="
	certs     = " ssl.client.auth=required"
	ldap      = " barnabas.ldap.urls=ldaps://directory"
	byDN      = ldap + " barnabas.ldap.group.filter=(member={0})"
	tie       = " barnabas.ldap.lookup.enable=true"
	tieOfT    = " listener.name.t.barnabas.ldap.lookup.enable=true"
	realms    = " barnabas.ldap.kerberos.realms=A"
	pac       = " barnabas.kerberos.pac.enable=true"
	claim     = " barnabas.oauthbearer.groups.claims="
	attribute = " barnabas.ssl.groups.attributes=OU"
	logins    = " listener.name.s.sasl.enabled.mechanisms="
	strimzi   = logins + "OAUTHBEARER listener.name.s.oauthbearer.sasl.server.callback.handler.class=" + bearer.StrimziValidatorClass

	plain, dn, sid, person = "Group:a", "Group:cn=a,dc=example", "Group:S-1-5-21-1-2-3-4", "Account:carl@EXAMPLE"
)

func TestLossOfGroupsThatADenyNeeds(t *testing.T) {
	const s, ssl = "P://:9,S://:1", "P://:9,T://:1" + certs
	for _, tt := range []struct {
		name, before, next, denied, want string
		dynamicList                      *string
	}{
		{name: "list", before: s + list + "a=User:eve", next: s, denied: plain, want: "groups"},
		{name: "group of the list", before: s + list + "a=User:eve;b=User:x", next: s + list + "b=User:x", denied: plain, want: "groups"},
		{name: "other group of the list", before: s + list + "a=User:eve;b=User:x", next: s + list + "a=User:eve", denied: plain},
		{name: "member", before: s + list + "a=User:eve|User:x", next: s + list + "a=User:x", denied: plain},
		{name: "member is an unresolved reference", before: s + list + "a=User:eve|User:x", next: s + list + "a=User:${env:WHO}|User:x", denied: plain,
			want: "groups"},
		{name: "list has become dynamic", before: s + list + "a=User:eve", next: s, denied: plain, dynamicList: new("a=User:eve")},
		{name: "tie", before: ssl + byDN + tie, next: ssl + byDN, denied: dn, want: "groups:T"},
		{name: "tie and an account", before: ssl + byDN + tie, next: ssl, denied: person, want: "groups:T"},
		{name: "tie that the Deny does not need", before: ssl + byDN + tie, next: ssl, denied: plain},
		{name: "tie behind a name of the list", before: ssl + byDN + tie + list + "a=" + dn, next: ssl + list + "a=" + dn, denied: plain, want: "groups:T"},
		{name: "and of a dynamic list", before: ssl + byDN + tie, next: ssl, denied: plain, dynamicList: new("a=" + dn), want: "groups:T"},
		{name: "renamed", before: ssl + byDN + tieOfT, next: "P://:9,T2://:1" + certs + byDN + tieOfT, denied: dn, want: "groups:T2"},
		{name: "renamed and moved", before: ssl + byDN + tieOfT, next: "P://:9,T2://:2" + certs + byDN + tieOfT, denied: dn, want: "groups:T2"},
		{name: "renamed with its tie", before: ssl + byDN + tieOfT, next: "P://:9,T2://:2" + certs + byDN + tie, denied: dn},
		{name: "listener is removed", before: ssl + byDN + tie, next: "P://:9", denied: dn},
		{name: "listener is added", before: ssl + byDN + tieOfT, next: "P://:9,T://:1,T2://:2" + certs + byDN + tieOfT, denied: dn},
		{name: "tie beside LDAP passwords", before: s + logins + "PLAIN,GSSAPI" + ldap + tie, next: s + logins + "PLAIN,GSSAPI" + ldap, denied: sid,
			want: "groups:S"},
		{name: "primary group", before: s + logins + "PLAIN" + byDN + tie, next: s + logins + "PLAIN" + byDN, denied: dn, want: "groups:S"},
		{name: "filter", before: s + logins + "PLAIN" + byDN, next: s + logins + "PLAIN" + ldap, denied: dn, want: "groups:S"},
		{name: "accounts can no longer log in", before: s + logins + "PLAIN" + byDN, next: s + logins + "PLAIN", denied: dn},
		{name: "PAC", before: s + pac, next: s, denied: sid, want: "groups:S"},
		{name: "PAC becomes a tie", before: s + pac, next: s + ldap + tie + realms, denied: sid},
		{name: "realms beside a PAC", before: s + pac + byDN + tie + realms, next: s + pac + byDN + tie, denied: dn, want: "groups:S"},
		{name: "attribute", before: ssl + attribute, next: ssl, denied: plain, want: "groups:T"},
		{name: "attribute without effect", before: s + attribute, next: s, denied: plain},
		{name: "claim", before: s + logins + "OAUTHBEARER" + claim + "groups,roles", next: s + logins + "OAUTHBEARER" + claim + "roles", denied: plain,
			want: "groups:S"},
		{name: "claim is added", before: s + logins + "OAUTHBEARER" + claim + "groups", next: s + logins + "OAUTHBEARER" + claim + "roles,$.groups", denied: plain},
		{name: "tokens become passwords", before: s + logins + "OAUTHBEARER" + claim + "groups", next: s + logins + "PLAIN", denied: plain, want: "groups:S"},
		{name: "tokens end", before: s + logins + "PLAIN,OAUTHBEARER" + claim + "groups", next: s + logins + "PLAIN", denied: plain},
		{name: "HTTP", before: s + logins + "OAUTHBEARER barnabas.http.listeners=HTTP://:3" + claim + "groups",
			next: s + logins + "OAUTHBEARER barnabas.http.listeners=HTTP://:3", denied: plain, want: "groups:S,groups:HTTP"},
	} {
		stored := Stored{Denied: []string{tt.denied}, List: tt.dynamicList}
		before, next := reread(t, Of(load(t, tt.before+acls), stored)), load(t, tt.next+acls)
		if _, err := Check(before, next, stored, "before"); suggested(err) != tt.want {
			t.Errorf("%s: want %q, got %v", tt.name, tt.want, err)
		}
		if _, err := Check(before, load(t, tt.next+acls+" "+Key+"="+tt.want), stored, "before"); err != nil {
			t.Errorf("%s, with the setting: %v", tt.name, err)
		}
		if _, err := Check(before, next, Stored{}, "before"); err != nil {
			t.Errorf("%s, without a Deny: %v", tt.name, err)
		}
		before.Listed = nil
		for i := range before.Listeners {
			before.Listeners[i].Logins = nil
		}
		if _, err := Check(before, next, stored, "before"); err != nil {
			t.Errorf("%s, after a release that stored no sources: %v", tt.name, err)
		}
	}
}

// The operator allows the losses of a listener with one entry, and must know what that means for each login.
func TestErrorNamesEachLoginThatLosesGroups(t *testing.T) {
	const both = "P://:9,S://:1" + logins + "PLAIN,GSSAPI" + byDN + acls
	stored := Stored{Denied: []string{dn}}
	_, err := Check(Of(load(t, both+tie), stored), load(t, both), stored, "before")
	for _, login := range []string{byLDAPPassword, byTicket} {
		if !strings.Contains(fmt.Sprint(err), "a login by "+login) {
			t.Errorf("the login by %s is not named: %v", login, err)
		}
	}
}

// Dynamic settings have the name of their listener in their keys. Under a new name, the listener would use those of the file again,
// which may trust an authority or a password that was removed.
func TestRenamedListenerNeedsItsDynamicSettings(t *testing.T) {
	const trust, otherTrust = "listener.name.t.ssl.truststore.location", "listener.name.t2.ssl.truststore.location"
	for _, tt := range []struct {
		next, want string
		dynamic    []string
	}{
		{next: "P://:9,T://:2", dynamic: []string{trust}},
		{next: "P://:9,T2://:1", dynamic: []string{trust}, want: "listener:T2"},
		{next: "P://:9,T2://:2", dynamic: []string{trust}, want: "listener:T2"},
		{next: "P://:9,T2://:1", dynamic: []string{trust, otherTrust}},
		{next: "P://:9,T2://:1", dynamic: []string{"listener.name.t.ssl.keystore.location"}},
		{next: "P://:9,T://:1,T2://:2", dynamic: []string{trust}},
	} {
		var records []metadata.Record
		for _, key := range tt.dynamic {
			records = append(records, &metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.BrokerResource, Name: "1"}, Name: key, Value: new("a")})
		}
		stored := reread(t, StoredIn(imageOf(t, records...), 1))
		before := reread(t, Of(load(t, "P://:9,T://:1"+certs), stored))
		if _, err := Check(before, load(t, tt.next+certs), stored, "before"); suggested(err) != tt.want {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func reread[T any](t *testing.T, value T) (read T) {
	text, _ := json.Marshal(value)
	if err := json.Unmarshal(text, &read); err != nil || strings.Contains(string(text), "s3cret") {
		t.Fatalf("%s: %v", text, err)
	}
	return read
}

func TestLossOfStrimzisClaim(t *testing.T) {
	const line = `org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required oauth.client.secret="s3cret"`
	const withClaim = line + ` oauth.groups.claim="$.groups";`
	c := load(t, "P://:9,S://:1"+strimzi+acls)
	inFile := func(text string) Stored {
		file, err := config.ParseJAASFile([]byte("KafkaServer { "+text+" };"), nil)
		if err != nil {
			t.Fatal(err)
		}
		return Stored{JAASFile: file, Denied: []string{plain}}
	}
	if _, err := Check(Of(c, inFile(withClaim)), c, inFile(line+";"), "before"); suggested(err) != "groups:S" {
		t.Errorf("in the JAAS file: %v", err)
	}
	dynamic := reread(t, StoredIn(imageOf(t, &metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.BrokerResource, Name: "1"},
		Name: "listener.name.s.oauthbearer.sasl.jaas.config", Value: new(withClaim)}), 1))
	dynamic.Denied = []string{plain}
	if _, err := Check(Of(c, inFile(withClaim)), c, dynamic, "before"); err != nil {
		t.Errorf("moved to a dynamic line: %v", err)
	}
	renamed := load(t, "P://:9,S2://:1"+acls+" sasl.enabled.mechanisms=OAUTHBEARER")
	if _, err := Check(Of(c, dynamic), renamed, dynamic, "before"); suggested(err) != "listener:S2,groups:S2" {
		t.Errorf("in a dynamic line of a renamed listener: %v", err)
	}
}

func TestLongListFitsIntoARegistration(t *testing.T) {
	var groups strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&groups, "group%d=User:a;", i)
	}
	if size := len(Feature(load(t, "S://:1"+acls+list+groups.String())).Name); size > 2*maxListedBytes {
		t.Errorf("the feature has %d bytes", size)
	}
}
