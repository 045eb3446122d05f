package protection

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// State is the protection of one node. Its JSON is stored in the data directories and in the metadata.
type State struct {
	HasAuthorizer   bool       `json:"authorizer"` // ACLs are enforced; a dry run does not count
	DeniesByDefault bool       `json:"defaultDeny"`
	Listeners       []Listener `json:"listeners"`
	Listed          []string   `json:"listed,omitempty"`  // the sorted groups of the file's barnabas.acl.principal.groups
	Allowed         []string   `json:"allowed,omitempty"` // the entries of [Key]
}

// Listener is a listener that gives access to records or metadata.
type Listener struct {
	Name      string `json:"name"`
	Kind      Kind   `json:"kind"`
	Port      int    `json:"port,omitempty"`  // 0 if it is not known
	IsLocal   bool   `json:"local,omitempty"` // it is bound to loopback
	Anonymous Access `json:"anonymous"`
	Logins    Logins `json:"logins,omitempty"`
	// Dynamic has those of [Stored.Protective] that have the prefix of this listener, without it.
	Dynamic []string `json:"dynamic,omitempty"`
}

// Kind says what a listener serves.
type Kind string

// The kinds of listeners.
const (
	Kafka      Kind = "kafka"
	HTTP       Kind = "http"
	Controller Kind = "controller"
)

// Access is what a client without a login gets at a listener.
type Access string

// The levels of access, from the lowest.
const (
	Rejected  Access = "rejected"  // the listener asks for a login
	Denied    Access = "denied"    // the client has no permission
	Limited   Access = "limited"   // ACLs or the authorizer's default may give it permissions
	Unlimited Access = "unlimited" // it is a super user, or there is no authorizer
)

// Stored is what a comparison depends on beside the configuration. Most of it is in the metadata. Its JSON has no secret.
type Stored struct {
	// Dynamic has the broker's dynamic values of ssl.client.auth and of the choice of mechanisms, by their full keys.
	Dynamic map[string]string `json:"clientAuth,omitempty"`
	// Protective has the sorted keys of the broker's dynamic settings for which [metadata.ProtectsListener] is true.
	Protective []string `json:"protective,omitempty"`
	// Claims has oauth.groups.claim, which may be empty, for each listener with a dynamic JAAS line for OAUTHBEARER.
	Claims          map[string]string `json:"claims,omitempty"`
	List            *string           `json:"list,omitempty"`            // the dynamic barnabas.acl.principal.groups
	GrantsAnonymous bool              `json:"grantsAnonymous,omitempty"` // an ACL allows something to User:ANONYMOUS or to User:*
	Denied          []string          `json:"denied,omitempty"`          // the sorted groups and accounts that have a Deny

	HasUnknownACLs bool            `json:"-"` // each source of groups counts as needed
	JAASFile       config.JAASFile `json:"-"` // it may have oauth.groups.claim
}

// StoredIn returns what an image has for a node.
func StoredIn(image *metadata.Image, node int32) Stored {
	s := Stored{Dynamic: map[string]string{}, Claims: map[string]string{}}
	for key, value := range image.Config(metadata.BrokerResource, strconv.Itoa(int(node))) {
		hasSuffix := func(suffix string) bool { return strings.HasSuffix(key, suffix) }
		if slices.ContainsFunc([]string{"ssl.client.auth", "sasl.enabled.mechanisms", "sasl.server.callback.handler.class"}, hasSuffix) {
			s.Dynamic[key] = value
		}
		if metadata.ProtectsListener(key, value) {
			s.Protective = append(s.Protective, key)
		}
		if prefix, isOfTokens := strings.CutSuffix(key, ".oauthbearer.sasl.jaas.config"); isOfTokens {
			entry, _ := config.ParseJAASConfig(value) // an invalid line closes its listener
			s.Claims[strings.TrimPrefix(prefix, "listener.name.")] = config.StrimziOptionsOfModules([]config.JAASEntry{entry})[strimziClaim]
		}
	}
	slices.Sort(s.Protective)
	if list, isSet := image.Config(metadata.BrokerResource, "")[config.PrincipalGroupsKey]; isSet {
		if _, err := acl.ParseGroups(list); err == nil { // brokers ignore an invalid one
			s.List = &list
		}
	}
	s.SetACLs(func(yield func(string, acl.Permission) bool) {
		for a := range image.ACLs() {
			if !yield(a.Principal, a.Permission) {
				return
			}
		}
	})
	return s
}

func (s *Stored) protectiveKeysOf(listener string) (keys []string) {
	for _, key := range s.Protective {
		if rest, isOwn := strings.CutPrefix(key, "listener.name."+strings.ToLower(listener)+"."); isOwn {
			keys = append(keys, rest)
		}
	}
	return keys
}

// SetACLs takes what matters of the principals and permissions of all ACLs.
func (s *Stored) SetACLs(all iter.Seq2[string, acl.Permission]) {
	denied := map[string]bool{}
	for principal, permission := range all {
		switch {
		case grantsAnonymous(principal, permission):
			s.GrantsAnonymous = true
		case deniesGroup(principal, permission):
			denied[principal] = true
		}
	}
	s.Denied = slices.Sorted(maps.Keys(denied))
}

// DependsOn reports whether adding or removing an ACL can change a [Stored].
func DependsOn(a *metadata.ACL) bool {
	return grantsAnonymous(a.Principal, a.Permission) || deniesGroup(a.Principal, a.Permission)
}

func grantsAnonymous(principal string, permission acl.Permission) bool {
	return permission == acl.Allow && (principal == acl.WildcardPrincipal || auth.ParsePrincipal(principal) == auth.Anonymous)
}

func deniesGroup(principal string, permission acl.Permission) bool {
	return permission == acl.Deny && needsSource(auth.ParsePrincipal(principal))
}

// Of returns the protection that a configuration without dynamic values gives, together with the metadata.
func Of(static *config.Config, stored Stored) State {
	b, c := static.Broker(), static
	if len(stored.Dynamic) > 0 {
		c, _ = static.WithDynamic(stored.Dynamic, nil)
	}
	allowed, _ := c.Value(Key)
	s := State{HasAuthorizer: b.Authorization.ClassName != "" && !b.Authorization.DryRun, Allowed: config.SplitCSV(allowed)}
	s.DeniesByDefault = s.HasAuthorizer && !b.Authorization.AllowEveryoneIfNoACLFound
	s.Listed = listedGroups(b.Authorization.PrincipalGroups)
	add := func(l config.Listener, kind Kind, hasLogin bool) {
		access := Rejected
		if !hasLogin {
			access = s.anonymousAccess(c, l.Name, stored)
		}
		var logins Logins
		if kind != Controller {
			logins = loginsOf(c, l, kind, stored)
		} else if !b.Metadata.RequiresSecret() { // with the secret, the listener has none of its own
			logins = loginsOf(static, l, kind, Stored{JAASFile: stored.JAASFile})
		}
		s.Listeners = append(s.Listeners, Listener{Name: l.Name, Kind: kind, Port: l.Port, IsLocal: l.IsLocal(), Anonymous: access, Logins: logins,
			Dynamic: stored.protectiveKeysOf(l.Name)})
	}
	for _, l := range b.Listeners {
		if l.Controller { // it has no dynamic settings
			add(l, Controller, static.RequiresLogin(l))
		} else if !b.Metadata.NoBroker {
			add(l, Kafka, c.RequiresLogin(l))
		}
	}
	if b.Metadata.NoBroker {
		return s
	}
	http := slices.Clone(b.HTTPListeners)
	if b.Console != nil {
		http = append(http, *b.Console)
	}
	for _, l := range http {
		add(l, HTTP, !c.HTTPAnonymous(l.Name) || c.RequiresCertificate(l))
	}
	return s
}

// anonymousAccess returns the access at a listener that asks for no login. A principal that the operator has chosen for such
// clients counts as having ACLs.
func (s State) anonymousAccess(c *config.Config, listener string, stored Stored) Access {
	principal, _ := c.ListenerValue(listener, "", "barnabas.anonymous.principal")
	byAddress, _ := c.ListenerValue(listener, "", "barnabas.address.principals")
	superUsers, _ := acl.ParseSuperUsers(c.Broker().Authorization.SuperUsers) // the start reports the error
	isSuperUser := slices.ContainsFunc(superUsers, func(p auth.Principal) bool { return p.String() == principal })
	mayHaveACLs := stored.GrantsAnonymous || principal != auth.Anonymous.String() || byAddress != ""
	switch {
	case !s.HasAuthorizer || isSuperUser:
		return Unlimited
	case !s.DeniesByDefault || mayHaveACLs:
		return Limited
	}
	return Denied
}
