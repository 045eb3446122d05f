package security

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/config"
)

const (
	// nameCheckTime is the time after which a check begins no further search.
	nameCheckTime = 5 * time.Second
	// maxSearchedName bounds a name in a search, because a server closes the connection of a large request.
	maxSearchedName = 1 << 10
)

// nameCheck is one call of [Manager.CheckNames].
type nameCheck struct {
	broker      *facts.Summary
	groups      map[string][]string
	directories []*sharedDirectory
	deadline    time.Time
}

// CheckNames returns the principals that no login at a broker can have.
func (m *Manager) CheckNames(broker *facts.Summary, q facts.NameQuestion) map[string]facts.NameFinding {
	c := nameCheck{broker: broker, groups: q.Groups, directories: m.directories.list(), deadline: time.Now().Add(nameCheckTime)}
	if c.groups == nil && broker.Authorizer != nil {
		c.groups = broker.Authorizer.Groups
	}
	listed := map[string]string{}
	for _, group := range slices.Sorted(maps.Keys(c.groups)) {
		listed[strings.ToLower(group)] = group
	}
	found := map[string]facts.NameFinding{}
	for _, principal := range slices.Compact(slices.Sorted(slices.Values(q.Principals))) {
		f := c.check(principal)
		if similar := listed[strings.ToLower(principal)]; f.IsCertain() && f.Member == "" && similar != "" {
			f.Reason = "case matters; did you mean " + similar + "?"
		}
		if f.Reason != "" {
			found[principal] = f
		}
	}
	return found
}

func (all *directories) list() []*sharedDirectory {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Collect(maps.Values(all.byOptions))
}

// check returns the finding of a principal. That of a group of the list is the first one of its members.
func (c *nameCheck) check(principal string) facts.NameFinding {
	if len(c.groups[principal]) == 0 {
		return c.checkLogin(principal)
	}
	for _, member := range c.groups[principal] {
		if member == acl.WildcardPrincipal {
			return facts.NameFinding{Member: member, Reason: "a * is no wildcard in " + config.PrincipalGroupsKey}
		}
		if f := c.checkLogin(member); f.Reason != "" {
			f.Member = member
			return f
		}
	}
	return facts.NameFinding{}
}

// checkLogin checks a principal that only a login can give.
func (c *nameCheck) checkLogin(principal string) facts.NameFinding {
	who, mistake := auth.ParsePrincipal(principal), acl.PrincipalMistake(principal)
	isOfDirectory := who.IsAccount() || auth.IsDN(who.Name) || auth.IsSID(who.Name)
	hasSource := c.broker.HasGroupsFrom(facts.SourcesOf(who)...)
	switch {
	case mistake != "" && !who.IsAccount():
		return facts.NameFinding{Reason: mistake}
	case who.Type == "User":
		return c.checkUser(who)
	case who.Type != auth.GroupType && !who.IsAccount():
		return facts.NameFinding{Reason: "the types of principals are User, Account and Group"}
	case hasSource && (!isOfDirectory || len(c.directories) == 0):
		return facts.NameFinding{Reason: mistake} // the names in tokens, certificates and tickets cannot be listed
	}
	spelled, isForeign, err := c.spell(who)
	mayBeInTrustedDomain := isForeign && mistake == "" && c.broker.HasGroupsFrom(auth.FromPAC)
	reason := "the directory shows no such entry to the broker"
	switch {
	case spelled == who, mayBeInTrustedDomain:
		return facts.NameFinding{}
	case !hasSource && isOfDirectory:
		reason = "no listener uses a directory with such names"
	case !hasSource:
		reason = config.PrincipalGroupsKey + " does not define it, and no login gives a group with such a name"
	case err != nil:
		return facts.NameFinding{Reason: err.Error(), IsUnchecked: true}
	}
	if spelled.Name != "" {
		return facts.NameFinding{Reason: fmt.Sprintf("no login has this name; did you mean %v?", spelled)}
	}
	return facts.NameFinding{Reason: cmp.Or(mistake, reason)}
}

// checkUser finds an account that is written as a user. Any other user may be created later.
func (c *nameCheck) checkUser(who auth.Principal) facts.NameFinding {
	if slices.ContainsFunc(c.directories, func(d *sharedDirectory) bool { return d.IsLocal(who.Name) }) {
		return facts.NameFinding{}
	}
	mayHaveAnyName := c.broker.HasLoginWithout(auth.MechanismGSSAPI, auth.FromPAC) ||
		c.broker.HasLoginWithout(auth.MechanismOAuthBearer, "") || c.broker.HasLoginWithout("certificate", "")
	if !mayHaveAnyName {
		if account, _, _ := c.spell(who); account.Name != "" {
			return facts.NameFinding{Reason: fmt.Sprintf("it is no local user; did you mean %v?", account)}
		}
	}
	return facts.NameFinding{}
}

// spell returns the principal itself if a directory has it, or else a similar one, or the zero value.
func (c *nameCheck) spell(who auth.Principal) (spelled auth.Principal, isForeign bool, err error) {
	isForeign = len(c.directories) > 0
	for _, d := range c.directories {
		if len(who.Name) > maxSearchedName || time.Now().After(c.deadline) {
			return spelled, false, errors.New("the directory is slow, or the name is too long")
		}
		s, failure := d.servers.Spell(d.manager.ctx, who)
		if s.Principal == who {
			return who, false, nil
		}
		spelled, isForeign, err = cmp.Or(spelled, s.Principal), isForeign && s.IsForeign, cmp.Or(err, failure)
	}
	return spelled, isForeign, err
}

// WithDirectoryGroups returns an account with the groups that it has now. It reports false if no directory has responded with them.
func (m *Manager) WithDirectoryGroups(account auth.Principal) (auth.Principal, bool) {
	at := strings.LastIndexByte(account.Name, '@')
	if !account.IsAccount() || at < 0 || at > maxSearchedName {
		return account, false
	}
	c := m.config.Load()
	isTied := slices.ContainsFunc(c.AllListeners(), func(l config.Listener) bool { return c.IsTiedToDirectory(l.Name) })
	for _, d := range m.directories.list() {
		if d.servers.Outage() != nil {
			continue
		}
		if found, err := d.servers.LookUp(m.ctx, account.Name[:at], isTied); err == nil && found.Name == account.Name {
			return found, true
		}
	}
	return account, false
}
