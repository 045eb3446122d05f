package protection

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Logins has the sources of groups for each way to log in at a listener. A Deny for a group stops a person only while the person's
// login gives that group. Stored states have these names, so they must not change.
type Logins map[string][]Source

// The ways to log in.
const (
	byLocalPassword = "local password"
	byLDAPPassword  = "LDAP password"
	byTicket        = "ticket"
	byToken         = "access token"
	byCertificate   = "certificate"
)

// Source is a way in which a login gets groups. It says what the login gets, and not which setting provides it. So a change from the
// PAC to LDAP loses nothing if both give SIDs.
type Source string

// The sources. The name of a claim or an attribute follows its prefix.
const (
	account         Source = "account"
	sids            Source = "SIDs"
	dns             Source = "DNs"
	primaryGroup    Source = "primary group"
	claimPrefix     Source = "claim "
	attributePrefix Source = "attribute "
)

// gives reports whether the source can give a login this group or account.
func (s Source) gives(who auth.Principal) bool {
	switch {
	case s == account || who.IsAccount():
		return s == account && who.IsAccount()
	case s == sids:
		return auth.IsSID(who.Name)
	case s == dns, s == primaryGroup:
		return auth.IsDN(who.Name)
	}
	return true // a token or a certificate can have any name
}

// describe names the source, and the settings that provide it.
func (s Source) describe() string {
	switch {
	case s == account:
		return "the directory's account (" + config.LDAPLookupKey + ", " + config.PACKey + ")"
	case s == sids:
		return "the directory's SIDs (" + config.LDAPLookupKey + ", " + config.PACKey + ")"
	case s == dns:
		return "the directory's groups (" + config.LDAPLookupKey + ", " + groupFilterKey + ")"
	case s == primaryGroup:
		return "the POSIX primary group (" + config.LDAPLookupKey + ")"
	case strings.HasPrefix(string(s), string(claimPrefix)):
		return "the groups of the " + string(s) + " (" + config.GroupClaimsKey + ", oauth.groups.claim)"
	}
	return "the groups of the " + string(s) + " (" + config.GroupAttributesKey + ")"
}

const groupFilterKey = "barnabas.ldap.group.filter"

// loginsOf returns the logins of a listener.
func loginsOf(c *config.Config, l config.Listener, kind Kind, stored Stored) Logins {
	logins := Logins{}
	if c.TakesCertificates(l) {
		attributes, _ := c.ListenerValue(l.Name, "", config.GroupAttributesKey)
		logins[byCertificate] = slices.Concat(named(attributePrefix, config.SplitCSV(attributes)), sourcesOfTie(c, l.Name))
	}
	add := func(listener string, only ...string) {
		for login, sources := range saslLogins(c, listener, stored) {
			if len(only) == 0 || slices.Contains(only, login) {
				logins[login] = sources
			}
		}
	}
	if kind == HTTP { // it checks passwords and tokens with the settings of Kafka listeners
		add(c.HTTPPasswordListener(l), byLocalPassword, byLDAPPassword)
		add(c.HTTPTokenListener(l), byToken)
	} else {
		add(l.Name)
	}
	return logins
}

// saslLogins returns the logins of the mechanisms of a Kafka listener.
func saslLogins(c *config.Config, listener string, stored Stored) Logins {
	if l := c.Broker().Listeners.Find(listener); l == nil || !l.Protocol.SASL() {
		return nil
	}
	logins := Logins{}
	mechanisms, _ := c.ListenerValue(listener, "", "sasl.enabled.mechanisms")
	for _, mechanism := range config.SplitCSV(mechanisms) {
		switch mechanism {
		case auth.MechanismGSSAPI:
			logins[byTicket] = sourcesOfTicket(c, listener)
		case auth.MechanismOAuthBearer:
			logins[byToken] = named(claimPrefix, claims(c, listener, stored))
		default:
			logins[byLocalPassword] = nil
		}
		if mechanism == auth.MechanismPlain && c.LDAPServers(listener) != "" {
			logins[byLDAPPassword] = sourcesOfDirectory(c, listener)
		}
	}
	return logins
}

func sourcesOfTicket(c *config.Config, listener string) []Source {
	if !c.UsesPAC(listener) {
		return sourcesOfTie(c, listener)
	}
	sources := []Source{account, sids}
	// A ticket with a PAC is accepted without a search if its realm is not listed.
	if realms, _ := c.ListenerValue(listener, auth.MechanismGSSAPI, config.LDAPRealmsKey); realms != "" {
		sources = append(sources, sourcesOfTie(c, listener)...)
	}
	slices.Sort(sources)
	return slices.Compact(sources)
}

func sourcesOfTie(c *config.Config, listener string) []Source {
	if !c.IsTiedToDirectory(listener) {
		return nil
	}
	return sourcesOfDirectory(c, listener)
}

func sourcesOfDirectory(c *config.Config, listener string) []Source {
	switch filter, _ := c.ListenerValue(listener, auth.MechanismPlain, groupFilterKey); {
	case filter == "":
		return []Source{account, sids}
	case c.IsTiedToDirectory(listener):
		return []Source{account, dns, primaryGroup}
	}
	return []Source{account, dns}
}

// claims returns the claims from which a listener takes groups.
func claims(c *config.Config, listener string, stored Stored) []string {
	own, _ := c.ListenerValue(listener, auth.MechanismOAuthBearer, config.GroupClaimsKey)
	all := config.SplitCSV(own)
	if c.UsesStrimziValidator(listener) {
		options, _ := c.StrimziOptions(listener, stored.JAASFile) // the start reports the error
		claim, isDynamic := stored.Claims[strings.ToLower(listener)]
		if !isDynamic {
			claim = options[strimziClaim]
		}
		if claim = cmp.Or(c.StrimziOptionsOfProcess()[strimziClaim], claim); claim != "" {
			all = append(all, claim)
		}
	}
	for i, claim := range all {
		all[i] = strings.TrimPrefix(claim, "$.") // this JSONPath names the same claim
	}
	return all
}

// strimziClaim is the option of Strimzi's OAuth that names the claim with the groups.
const strimziClaim = "groups.claim"

func named(prefix Source, names []string) (sources []Source) {
	for _, name := range names {
		sources = append(sources, prefix+Source(name))
	}
	return sources
}

// listedGroups returns the sorted names of the groups in a value of barnabas.acl.principal.groups. It leaves out a group with a
// member that is still a reference to a config provider, because that group has lost the person whom the reference stands for.
func listedGroups(list string) (names []string) {
	byMember, _ := acl.ParseGroups(list) // the start reports the error
	isIncomplete := map[string]bool{}
	for member, groups := range byMember {
		for _, group := range groups {
			names = append(names, group.Name)
			isIncomplete[group.Name] = isIncomplete[group.Name] || strings.Contains(member.String(), "${")
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return isIncomplete[name] })
	slices.Sort(names)
	return slices.Compact(names)
}

// denials are the groups and accounts on which the stored Denies depend.
type denials struct {
	isUnknown      bool // the ACLs could not be read, so each group may have a Deny
	hasDynamicList bool // it replaces the list of the file, which no Deny needs then
	principals     []auth.Principal
}

// denialsOf returns the principals that have a Deny. If one is a group of the list, its members count too: such a member can be a group
// of a login, and the Deny would no longer reach it without the source of that group.
func denialsOf(c *config.Config, stored Stored) denials {
	d := denials{isUnknown: stored.HasUnknownACLs, hasDynamicList: stored.List != nil}
	for _, principal := range stored.Denied {
		d.principals = append(d.principals, auth.ParsePrincipal(principal))
	}
	list := c.Broker().Authorization.PrincipalGroups
	if stored.List != nil {
		list = *stored.List
	}
	isDenied := func(group auth.Principal) bool {
		_, found := slices.BinarySearch(stored.Denied, group.String())
		return found
	}
	byMember, _ := acl.ParseGroups(list)
	var members []auth.Principal
	for member, groups := range byMember {
		if needsSource(member) && slices.ContainsFunc(groups, isDenied) {
			members = append(members, member)
		}
	}
	slices.SortFunc(members, func(a, b auth.Principal) int { return cmp.Compare(a.String(), b.String()) })
	d.principals = append(d.principals, members...)
	return d
}

// needsSource reports whether a login has a principal only if a source of groups gives it.
func needsSource(who auth.Principal) bool { return who.Type == auth.GroupType || who.IsAccount() }

// consequence returns the end of a sentence about the first Deny that needs what is lost, or "" if none needs it.
func (d denials) consequence(isLost func(auth.Principal) bool) string {
	if d.isUnknown {
		return ", which a Deny may need"
	}
	if i := slices.IndexFunc(d.principals, isLost); i >= 0 {
		return fmt.Sprintf(", so a Deny would no longer apply to %.200s", d.principals[i].String())
	}
	return ""
}

// groupReductions returns the losses of groups that a Deny needs. A stored state without groups loses none.
func groupReductions(before, next State, denied denials) (found []Reduction) {
	if !before.HasAuthorizer || !next.HasAuthorizer {
		return nil
	}
	lost := map[auth.Principal]bool{}
	for _, name := range before.Listed {
		if _, stays := slices.BinarySearch(next.Listed, name); !stays && !denied.hasDynamicList {
			lost[auth.Principal{Type: auth.GroupType, Name: name}] = true
		}
	}
	if text := denied.consequence(func(who auth.Principal) bool { return lost[who] }); text != "" && len(lost) > 0 {
		found = append(found, Reduction{"groups", config.PrincipalGroupsKey + " has lost a group, or has an unresolved reference in one" + text})
	}
	for _, l := range next.Listeners {
		if text := lostSource(before.predecessorsOf(l, next), l, denied); text != "" {
			found = append(found, Reduction{"groups:" + l.Name, "listener " + l.Name + " " + text})
		}
	}
	return found
}

// predecessorsOf returns the listeners whose clients come to the listener l of next. If l has a new name and a new port, those are
// the listeners that nothing else replaces.
func (s State) predecessorsOf(l Listener, next State) []Listener {
	if replaced := s.replacedBy(l); len(replaced) > 0 {
		return replaced
	}
	return slices.DeleteFunc(slices.Clone(s.Listeners), func(old Listener) bool { return old.Kind != l.Kind || len(next.replacedBy(old)) > 0 })
}

// lostSource describes each login at l that lacks a source which its clients had at the predecessors, and which a Deny needs. It
// returns "" if there is none. One entry of [Key] allows all these losses, so the operator must see them all: a small loss of one
// login could otherwise hide that another login loses all its groups.
func lostSource(predecessors []Listener, l Listener, denied denials) string {
	lost := map[string]string{} // the first loss of each login
	for _, old := range predecessors {
		for _, was := range slices.Sorted(maps.Keys(old.Logins)) {
			for _, login := range successors(old.Logins, was, l.Logins) {
				for _, source := range old.Logins[was] {
					if text := denied.consequence(source.gives); text != "" && !slices.Contains(l.Logins[login], source) {
						lost[login] = cmp.Or(lost[login], "does not give a login by "+login+" "+source.describe()+text)
					}
				}
			}
		}
	}
	return strings.Join(slices.Sorted(maps.Values(lost)), ", and ")
}

// successors returns the logins of next to which the people of one login of before move: the same login if it stays, and otherwise
// the new ones. If a login only goes, its people can no longer log in, and that is no reduction.
func successors(before Logins, login string, next Logins) []string {
	if _, stays := next[login]; stays {
		return []string{login}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(next)), func(other string) bool {
		_, existed := before[other]
		return existed
	})
}
