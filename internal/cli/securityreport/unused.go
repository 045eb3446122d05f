package securityreport

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// isLongAgo reports whether something that was last used at t counts as unused.
func (r *Report) isLongAgo(t time.Time) bool {
	return r.Limits.UnusedDays == 0 || !t.After(r.after(-r.Limits.UnusedDays))
}

// knowsUse reports whether all brokers have recorded uses for long enough. If not, it adds what to the missing parts.
func (r *Report) knowsUse(c *cluster, what string) bool {
	var since time.Time
	for _, b := range c.brokers {
		since = later(since, cmp.Or(b.UseKnownSince, b.Started))
	}
	switch {
	case !c.allResponded || len(c.brokers) == 0:
		r.addMissing("%s: a broker that has not responded may use them.", what)
	case !r.isLongAgo(since):
		r.addMissing("%s: a broker has recorded their use only since %s, less than %s ago (--unused-days).",
			what, formatTime(since), ops.FormatCount(int(r.Limits.UnusedDays), "day"))
	default:
		return true
	}
	return false
}

func (r *Report) checkUnusedACLs(c *cluster, broad *acl.Snapshot) {
	if !r.knowsUse(c, "Unused ACLs") {
		return
	}
	unusedOn, since := map[acl.Binding]int{}, map[acl.Binding]time.Time{}
	for _, b := range c.brokers {
		for _, u := range b.UnusedACLs {
			unusedOn[u.Binding]++
			since[u.Binding] = later(since[u.Binding], cmp.Or(u.Since, b.Started))
		}
	}
	implied := c.acls.Implied() // these allow nothing more, and the presets of barnabas apply would create them again
	for _, b := range c.acls.Matching(&acl.Everything) {
		if unusedOn[*b] == len(c.brokers) && r.isLongAgo(since[*b]) && !implied[*b] && !c.isNeededWhileUnused(b, broad) {
			r.add(c.aclFinding("unused-acl", b, "has decided no request since "+formatTime(since[*b]), "Keep it if it is for a client that runs rarely."))
		}
	}
}

// checkUsers reports the users that do not log in, and the deleted users whose ACLs are left.
func (r *Report) checkUsers(c *cluster) {
	uses, hasPassword, aclCounts := map[string]facts.UserUse{}, map[string]bool{}, map[string]int{}
	for _, b := range c.brokers {
		for _, other := range b.UserUses {
			u := uses[other.User]
			u.Add(other)
			uses[other.User] = u
		}
	}
	for _, p := range r.Passwords {
		hasPassword[p.User] = true
	}
	if c.acls != nil {
		for b := range c.acls.Bindings() {
			aclCounts[b.Principal]++
		}
	}
	knowsLogins := len(hasPassword) > 0 && r.knowsUse(c, "Users that do not log in")
	if knowsLogins && slices.ContainsFunc(c.brokers, func(b *facts.Broker) bool { return b.UseKnownSince.IsZero() }) {
		r.addMissing("Users that do not log in: a broker of an earlier version does not record logins.")
		knowsLogins = false
	}
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		u, count := uses[name], aclCounts["User:"+name]
		// With no threshold, each login would be long ago. The question is then who has never logged in.
		isIdle := u.Connections == 0 && r.isLongAgo(later(u.KnownSince, u.LastSeen)) && (r.Limits.UnusedDays > 0 || u.LastSeen.IsZero())
		switch {
		case hasPassword[name] && knowsLogins && isIdle:
			r.add(Finding{Kind: "unused-user", Text: "User " + name + " has not logged in since " + formatTime(cmp.Or(u.LastLogin, u.KnownSince)) + ".",
				Advice: "Delete the user, unless it is for a client that runs rarely, or logs in only at a controller listener."})
		case !hasPassword[name] && count > 0 && !u.Deleted.IsZero() && !u.LastLogin.After(u.Deleted): // it may log in with a certificate now
			r.add(Finding{Kind: "orphan-acl", Text: "User " + name + " was deleted, but still has " + ops.FormatCount(count, "ACL") + ".",
				Advice: "A new user of this name would get them. Review them with " +
					suggest.Command("barnabas acl list --principal User:%s", name).String() + ", and delete them."})
		}
	}
}
