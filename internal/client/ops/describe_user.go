package ops

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// UserDescription is what a cluster knows about a user.
type UserDescription struct {
	User        string            `json:"user"`
	IsSuperUser bool              `json:"superUser"`
	Passwords   []facts.Password  `json:"passwords"`
	Use         *facts.UserUse    `json:"use"`         // nil if the user has had no password
	Connections []UserConnections `json:"connections"` // nil if no broker has reported them
	Tokens      []adminapi.Token  `json:"tokens"`
	Quotas      []EntityQuotas    `json:"quotas"` // its own, and those of the default user
	Groups      []string          `json:"groups"` // of barnabas.acl.principal.groups
	ACLs        []acl.Binding     `json:"-"`      // those for the user, its groups and User:*
	NotSeen     []string          `json:"notSeen"`

	principal auth.Principal // a user or an account, whose name is in User
}

// UserConnections are the open connections of one client.
type UserConnections struct {
	Host     string `json:"host"`
	ClientID string `json:"clientId"`
	Count    int    `json:"count"`
}

// IsUnknown reports whether it is certain that nothing in the cluster names the user.
func (u *UserDescription) IsUnknown() bool {
	hasACL := slices.ContainsFunc(u.ACLs, func(b acl.Binding) bool { return b.Principal != acl.WildcardPrincipal })
	hasQuota := slices.ContainsFunc(u.Quotas, func(q EntityQuotas) bool { return q.Entity["user"] != nil })
	return !u.IsSuperUser && !hasACL && !hasQuota && len(u.Passwords)+len(u.Connections)+len(u.Tokens)+len(u.Groups)+len(u.NotSeen) == 0
}

func (u *UserDescription) noteUnseen(part string, err error) {
	if err != nil {
		u.NotSeen = append(u.NotSeen, fmt.Sprintf("%s: %v", part, err))
	}
}

// DescribeUser asks all brokers about a user. The name may also be a principal, as the audit log and the ACLs show it: User:alice, or
// Account:alice@EXAMPLE.COM. It fails only if it cannot list the brokers or the SCRAM users.
func (a *Admin) DescribeUser(ctx context.Context, name string) (*UserDescription, error) {
	nodes, err := a.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	client := nodes.Newest.AsClient()
	credentials, err := ScramUsers(ctx, client, name)
	if err != nil {
		return nil, err
	}
	who := auth.User(name)
	if named := auth.ParsePrincipal(name); len(credentials) == 0 && named.Name != "" && (named.Type == who.Type || named.IsAccount()) {
		who, name = named, named.Name
		if !who.IsAccount() {
			if credentials, err = ScramUsers(ctx, client, name); err != nil {
				return nil, err
			}
		}
	}
	u := &UserDescription{principal: who, User: name, Passwords: []facts.Password{}, Tokens: []adminapi.Token{}, Quotas: []EntityQuotas{},
		Groups: []string{}, NotSeen: []string{}}
	for _, c := range credentials {
		u.addPassword(facts.Password{User: name, Mechanism: c.Mechanism})
	}
	var live []int32
	for _, b := range nodes.Brokers {
		if b.Live {
			live = append(live, b.ID)
		} else {
			u.noteUnseen(fmt.Sprint("logins at broker ", b.ID), errors.New("it is down"))
		}
	}
	u.askBrokers(ctx, a.AsClient(), live)
	u.readConnections(ctx, a.AsClient(), live)
	if who.IsAccount() { // it can own no tokens
		u.noteUnseen("the ACLs of its groups", errors.New("only the directory knows them; `barnabas acl explain --config` asks it"))
	} else {
		u.readTokens(ctx, client)
	}
	for _, entity := range []QuotaEntity{{"user": &name}, {"user": nil}} {
		quotas, err := QuotasOf(ctx, client, entity, false)
		u.Quotas = append(u.Quotas, quotas...)
		if err != nil {
			u.noteUnseen("quotas", err)
			break
		}
	}
	for _, principal := range append([]string{who.String(), acl.WildcardPrincipal}, u.Groups...) {
		filter := acl.Everything
		filter.Principal = &principal
		list, err := DescribeACLs(ctx, client, &filter)
		if errors.Is(err, kerr.SecurityDisabled) {
			break
		}
		u.ACLs = append(u.ACLs, list...)
		u.noteUnseen("ACLs of "+principal, err)
	}
	return u, nil
}

// addPassword keeps the latest report for each mechanism, because a broker may lag.
func (u *UserDescription) addPassword(p facts.Password) {
	i := slices.IndexFunc(u.Passwords, func(known facts.Password) bool { return known.Mechanism == p.Mechanism })
	if i < 0 {
		u.Passwords = append(u.Passwords, p)
	} else if !p.Set.Before(u.Passwords[i].Set) {
		u.Passwords[i] = p
	}
}

func (u *UserDescription) askBrokers(ctx context.Context, client Client, brokers []int32) {
	reports, unreported := CollectReports(ctx, client, brokers, func(ctx context.Context, broker kmsg.Requestor, in adminapi.None) (b *facts.Broker, err error) {
		if b, err = adminapi.SecurityFacts.Call(ctx, broker, in); err != nil || b == nil {
			return new(facts.Broker), err
		}
		if b.Passwords, err = adminapi.Passwords.All(ctx, broker, in); err == nil {
			b.UserUses, err = adminapi.UserUses.All(ctx, broker, in)
		}
		return b, err
	}, adminapi.None{})
	u.noteUnseen("logins, groups and the age of passwords", unreported.Err())
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		b := reports[id]
		for _, p := range b.Passwords {
			if auth.User(p.User) == u.principal {
				u.addPassword(p)
			}
		}
		if i := slices.IndexFunc(b.UserUses, func(use facts.UserUse) bool { return auth.User(use.User) == u.principal }); i >= 0 {
			if u.Use == nil {
				u.Use = new(facts.UserUse)
			}
			u.Use.Add(b.UserUses[i])
		}
		if b.Authorizer == nil {
			continue
		}
		u.IsSuperUser = u.IsSuperUser || slices.Contains(b.Authorizer.SuperUsers, u.principal.String())
		for group, members := range b.Authorizer.Groups {
			if slices.Contains(members, u.principal.String()) && !slices.Contains(u.Groups, group) {
				u.Groups = append(u.Groups, group)
			}
		}
	}
	slices.Sort(u.Groups)
}

func (u *UserDescription) readConnections(ctx context.Context, client Client, brokers []int32) {
	clients, unreported := ListClients(ctx, client, brokers, "")
	u.noteUnseen("connections", unreported.Err())
	if len(unreported) < len(brokers) {
		u.Connections = []UserConnections{}
	}
	listed := 0
	for _, c := range clients {
		if c.Principal == u.principal.String() && c.Connections > 0 {
			u.Connections, listed = append(u.Connections, UserConnections{c.Host, c.ClientID, c.Connections}), listed+c.Connections
		}
	}
	if u.Use != nil && u.Use.Connections > listed { // the list has a connection only from its first request on
		u.Connections = append(u.Connections, UserConnections{"unknown hosts", "unknown", u.Use.Connections - listed})
	}
	slices.SortFunc(u.Connections, func(a, b UserConnections) int { return strings.Compare(a.Host+" "+a.ClientID, b.Host+" "+b.ClientID) })
}

func (u *UserDescription) readTokens(ctx context.Context, client Client) {
	if LacksAlterOnCluster(ctx, client) { // the request would only add a denial to the audit log
		u.noteUnseen("delegation tokens", errors.New("this user lacks Alter on the cluster"))
		return
	}
	tokens, err := adminapi.UserTokens.All(ctx, client, adminapi.User{Name: u.User})
	u.Tokens = append(u.Tokens, tokens...)
	u.noteUnseen("delegation tokens", err)
}
