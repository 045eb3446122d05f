package protection

import (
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
	Allowed         []string   `json:"allowed,omitempty"` // the entries of [Key]
}

// Listener is a listener that gives access to records or metadata.
type Listener struct {
	Name      string `json:"name"`
	Kind      Kind   `json:"kind"`
	Port      int    `json:"port,omitempty"`  // 0 if it is not known
	IsLocal   bool   `json:"local,omitempty"` // it is bound to loopback
	Anonymous Access `json:"anonymous"`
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

// Stored is the part of the metadata on which a [State] depends.
type Stored struct {
	ClientAuth      map[string]string `json:"clientAuth,omitempty"`      // the broker's dynamic values of ssl.client.auth, by their full keys
	GrantsAnonymous bool              `json:"grantsAnonymous,omitempty"` // an ACL allows something to User:ANONYMOUS or to User:*
}

// StoredIn returns what an image has for a node.
func StoredIn(image *metadata.Image, node int32) Stored {
	s := Stored{ClientAuth: maps.Clone(image.Config(metadata.BrokerResource, strconv.Itoa(int(node))))}
	maps.DeleteFunc(s.ClientAuth, func(key, _ string) bool { return !strings.HasSuffix(key, "ssl.client.auth") })
	anonymous := auth.Anonymous.String()
	for a := range image.ACLs() {
		if a.Permission == acl.Allow && (a.Principal == acl.WildcardPrincipal || a.Principal == anonymous) {
			s.GrantsAnonymous = true
			break
		}
	}
	return s
}

// Of returns the protection that a configuration without dynamic values gives, together with the metadata.
func Of(static *config.Config, stored Stored) State {
	b, c := static.Broker(), static
	if len(stored.ClientAuth) > 0 {
		c, _ = static.WithDynamic(stored.ClientAuth, nil)
	}
	allowed, _ := c.Value(Key)
	s := State{HasAuthorizer: b.Authorization.ClassName != "" && !b.Authorization.DryRun, Allowed: config.SplitCSV(allowed)}
	s.DeniesByDefault = s.HasAuthorizer && !b.Authorization.AllowEveryoneIfNoACLFound
	add := func(l config.Listener, kind Kind, hasLogin bool) {
		access := Rejected
		if !hasLogin {
			access = s.anonymousAccess(c, l.Name, stored)
		}
		s.Listeners = append(s.Listeners, Listener{Name: l.Name, Kind: kind, Port: l.Port, IsLocal: l.IsLocal(), Anonymous: access})
	}
	for _, l := range b.Listeners {
		needsSASL := l.Protocol.SASL() && !c.ListenerSwitch(l.Name, "barnabas.sasl.anonymous.enable")
		if l.Controller { // it has no dynamic settings
			add(l, Controller, b.Metadata.Secret != "" || needsSASL || static.RequiresCertificate(l))
		} else if !b.Metadata.NoBroker {
			add(l, Kafka, needsSASL || c.RequiresCertificate(l))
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
