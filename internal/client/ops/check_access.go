package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// This file finds the changes of users and ACLs that lock the nodes or the administrators out.

// Logins is what the settings of the brokers say about logins. If brokers differ, it has what any of them has.
type Logins struct {
	enabled        map[string]bool // the SASL mechanisms of all listeners
	ofNodes        map[string]bool // the mechanisms with which the brokers log in at each other
	nodePrincipals []string
	superUsers     []string
	err            error // why no broker has reported
}

// ReadLogins asks each broker. Without DescribeConfigs on the cluster, the result knows nothing, and its checks say so.
func ReadLogins(ctx context.Context, client Client) *Logins {
	l := &Logins{enabled: map[string]bool{}, ofNodes: map[string]bool{}}
	brokers, err := BrokerIDs(ctx, client)
	if err != nil || lacksOnCluster(ctx, client, acl.DescribeConfigs) {
		l.err = cmp.Or(err, errors.New("that needs DescribeConfigs on the cluster"))
		return l
	}
	ctx, cancel := context.WithTimeout(ctx, min(BrokerTimeout, timeForDetails(ctx)))
	defer cancel()
	settings, errs := AskEach(brokers, func(id int32) (map[string]string, error) {
		return ReadSettings(ctx, client, kmsg.ConfigResourceTypeBroker, fmt.Sprint(id))
	})
	if !slices.Contains(errs, nil) {
		l.err = cmp.Or(cmp.Or(errs...), errNoResponse)
	}
	principals := func(list string) []string {
		return slices.DeleteFunc(mapSlice(strings.Split(list, ";"), strings.TrimSpace), func(p string) bool { return p == "" })
	}
	for _, values := range settings {
		for key, value := range values {
			if strings.HasSuffix(key, "sasl.enabled.mechanisms") { // with or without the prefix of a listener
				for _, name := range config.SplitCSV(value) {
					l.enabled[name] = true
				}
			}
		}
		l.ofNodes[values["sasl.mechanism.inter.broker.protocol"]] = true
		l.nodePrincipals = append(l.nodePrincipals, principals(values[config.NodePrincipalsKey])...)
	}
	if l.err == nil && len(l.nodePrincipals) == 0 && !lacksOnCluster(ctx, client, acl.Describe) {
		// Brokers do not show super.users among their settings, and those of Apache Kafka not at all.
		if broker, _ := adminapi.SecurityFacts.Call(ctx, client, adminapi.None{}); orZero(broker).Authorizer != nil {
			l.superUsers = broker.Authorizer.SuperUsers
		}
	}
	return l
}

// MechanismMistake returns why a new user with these mechanisms cannot log in. It accepts all as long as the brokers have no
// SCRAM at all, because users are often created before it is turned on.
func (l *Logins) MechanismMistake(mechanisms []kadm.ScramMechanism) string {
	isEnabled := func(m kadm.ScramMechanism) bool { return l.enabled[m.String()] }
	all := []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512}
	if i := slices.IndexFunc(all, isEnabled); i >= 0 && !slices.ContainsFunc(mechanisms, isEnabled) {
		return fmt.Sprintf("sasl.enabled.mechanisms of the brokers has only %s, so a user without it cannot log in", all[i])
	}
	return ""
}

// ReviewPassword warns if the nodes log in with a password that is to be replaced at once, or deleted.
func (l *Logins) ReviewPassword(user string, mechanisms []kadm.ScramMechanism, isDeleted bool) []Warning {
	effect := "they stop replicating without its password"
	if !isDeleted {
		effect = fmt.Sprintf("they stop replicating until each has the new password; %s keeps the old one valid until then",
			suggest.Command("barnabas user password %s --keep-old 24h", user))
	}
	// The nodes' own login is a secret setting, so only barnabas.node.principals names it. Without that, it is one of the super users.
	usesMechanism := slices.ContainsFunc(mechanisms, func(m kadm.ScramMechanism) bool { return l.ofNodes[m.String()] })
	switch principal := "User:" + user; {
	case l.err != nil:
		return []Warning{notice(WarnUnchecked, user, "it is not known whether the nodes log in as %s: %v", user, l.err)}
	case slices.Contains(l.nodePrincipals, principal):
		return []Warning{risk(WarnNodePassword, user, "the nodes log in as %s, and %s", user, effect)}
	case len(l.nodePrincipals) == 0 && usesMechanism && slices.Contains(l.superUsers, principal):
		return []Warning{risk(WarnNodePassword, user, "if the nodes log in as the super user %s, %s", user, effect)}
	}
	return nil
}

// AccessChange is a change of credentials and ACLs.
type AccessChange struct {
	NewLogins, DeletedLogins []ScramCredential // without iterations
	NewACLs, DeletedACLs     []acl.Binding
}

// access is what decides who can administer a cluster.
type access struct {
	options        acl.Options
	acls           []acl.Binding // of the cluster resource
	logins         []ScramCredential
	nodePrincipals []string         // they cannot log in as clients
	gone           []auth.Principal // the users that have lost their last password
	hasOtherLogins bool             // a listener takes more than SCRAM, and the cluster does not know who can log in there
}

// after returns the access after a change.
func (a access) after(c AccessChange) access {
	a.acls = slices.DeleteFunc(slices.Concat(a.acls, c.NewACLs), func(b acl.Binding) bool { return !isOfCluster(b) || slices.Contains(c.DeletedACLs, b) })
	a.logins = slices.DeleteFunc(slices.Concat(a.logins, c.NewLogins), func(login ScramCredential) bool {
		login.Iterations = 0
		return slices.Contains(c.DeletedLogins, login)
	})
	// Its password is the one login that such a user is known to have.
	for _, login := range c.DeletedLogins {
		if !slices.ContainsFunc(a.logins, func(kept ScramCredential) bool { return kept.User == login.User }) {
			a.gone = append(slices.Clip(a.gone), auth.User(login.User))
		}
	}
	return a
}

func isOfCluster(b acl.Binding) bool { return b.ResourceType == acl.ClusterResource }

// hasAdministrator reports whether a principal can log in, and may create users and ACLs from some host.
func (a access) hasAdministrator() bool {
	candidates := mapSlice(a.logins, func(c ScramCredential) auth.Principal { return auth.User(c.User) })
	if a.hasOtherLogins {
		candidates = append(slices.Concat(candidates, a.options.SuperUsers), auth.User(acl.Wildcard))
		candidates = append(candidates, mapSlice(a.acls, func(b acl.Binding) auth.Principal { return auth.ParsePrincipal(b.Principal) })...)
	}
	// An address that is reserved for documentation stands for all that no ACL names.
	hosts := []netip.Addr{netip.MustParseAddr("203.0.113.1")}
	for _, b := range a.acls {
		address, _, _ := strings.Cut(b.Host, "/")
		if host, err := netip.ParseAddr(address); err == nil && b.Permission == acl.Allow {
			hosts = append(hosts, host)
		}
	}
	authorizer := acl.NewStandardAuthorizer(a.options)
	authorizer.Swap(acl.NewSnapshot(slices.Values(a.acls)))
	return slices.ContainsFunc(candidates, func(who auth.Principal) bool {
		canLogIn := !slices.Contains(a.nodePrincipals, who.String()) && !slices.Contains(a.gone, who)
		return canLogIn && slices.ContainsFunc(hosts, func(host netip.Addr) bool { return authorizer.Authorize(who, host, acl.Alter, acl.Cluster()).Allowed })
	})
}

// ReviewAdministrators warns if a change leaves no administrator. It sends no request for a change that cannot do that. Apache
// Kafka's brokers do not show their super users, so it finds nothing there.
func ReviewAdministrators(ctx context.Context, client Client, c AccessChange) []Warning {
	concernsAdministrators := len(c.DeletedLogins) > 0 || slices.ContainsFunc(slices.Concat(c.NewACLs, c.DeletedACLs), isOfCluster)
	if !concernsAdministrators || usesControllers(client) { // a tool at the controllers is the way back in
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeForDetails(ctx))
	defer cancel()
	now, err := readAccess(ctx, client)
	switch {
	case errors.Is(err, adminapi.ErrNotSupported) || errors.Is(err, kerr.SecurityDisabled):
	case err != nil:
		return []Warning{notice(WarnUnchecked, "cluster", "it is not known whether an administrator is left: %v", err)}
	case now.hasAdministrator() && !now.after(c).hasAdministrator():
		return []Warning{risk(WarnLastAdministrator, "cluster",
			"the change locks out the last administrator; only new settings and a restart of the brokers can then create one")}
	}
	return nil
}

func readAccess(ctx context.Context, client Client) (a access, _ error) {
	if lacksOnCluster(ctx, client, acl.Describe, acl.DescribeConfigs) {
		return a, errors.New("that needs Describe and DescribeConfigs on the cluster")
	}
	broker, err := adminapi.SecurityFacts.Call(ctx, client, adminapi.None{})
	if err != nil {
		return a, err
	}
	if orZero(broker).Authorizer == nil {
		return a, kerr.SecurityDisabled
	}
	a.options, a.nodePrincipals = broker.Authorizer.Options(), ReadLogins(ctx, client).nodePrincipals
	for _, l := range broker.Listeners {
		a.hasOtherLogins = a.hasOtherLogins || (l.Kind == "Kafka" && slices.ContainsFunc(l.Logins, isOtherLogin))
	}
	ofCluster := acl.Everything
	ofCluster.ResourceType = acl.ClusterResource
	if a.acls, err = DescribeACLs(ctx, client, &ofCluster); err != nil {
		return a, err
	}
	a.logins, err = ScramUsers(ctx, client)
	return a, err
}

// isOtherLogin reports whether an entry of [facts.Listener].Logins lets in clients that have no SCRAM password.
func isOtherLogin(login string) bool {
	return !slices.ContainsFunc([]string{"SCRAM-", "delegation token", "cluster secret"}, func(kind string) bool { return strings.HasPrefix(login, kind) })
}
