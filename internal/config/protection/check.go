package protection

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config"
)

// Key is the setting that allows reductions. Each entry is the name of a [Reduction], which "@" and any text may follow. An entry
// counts only if the state before did not have it, so one that is left in a file allows nothing later.
const Key = "barnabas.security.reduction"

// Reduction is one protection that a change takes away.
type Reduction struct {
	Name string // authorizer, default-deny, listener:NAME, groups or groups:NAME
	Text string // for the operator
}

// Check returns what a node would lose of the state before if it started with a configuration, and an error unless the
// configuration allows it all. than names the state before, such as "at its last run".
func Check(before State, static *config.Config, stored Stored, than string) ([]Reduction, error) {
	return compare(before, Of(static, stored), denialsOf(static, stored), than)
}

func compare(before, next State, denied denials, than string) ([]Reduction, error) {
	found := slices.Concat(reductions(before, next), groupReductions(before, next, denied))
	var missing, entries []string
	for _, r := range found {
		i := slices.IndexFunc(next.Allowed, func(entry string) bool {
			name, _, _ := strings.Cut(entry, "@")
			return name == r.Name && !slices.Contains(before.Allowed, entry)
		})
		if i >= 0 {
			entries = append(entries, next.Allowed[i])
			continue
		}
		entry := r.Name
		for n := 2; slices.Contains(before.Allowed, entry); n++ {
			entry = fmt.Sprintf("%s@%d", r.Name, n)
		}
		missing, entries = append(missing, r.Text), append(entries, entry)
	}
	if len(missing) == 0 {
		return found, nil
	}
	return found, fmt.Errorf("the node would serve its data with less protection than %s: %s. "+
		"Put the missing settings back or, if you want this, allow it once with KAFKA_BARNABAS_SECURITY_REDUCTION=%[4]s in a container, "+
		"or with %[3]s=%[4]s", than, strings.Join(missing, "; "), Key, strings.Join(entries, ","))
}

func reductions(before, next State) (found []Reduction) {
	switch {
	case before.HasAuthorizer && !next.HasAuthorizer:
		found = append(found, Reduction{"authorizer", "no authorizer enforces ACLs (authorizer.class.name, barnabas.acl.dry.run)"})
	case before.DeniesByDefault && !next.DeniesByDefault:
		found = append(found, Reduction{"default-deny", "resources without an ACL are open to all (allow.everyone.if.no.acl.found)"})
	}
	for _, l := range next.Listeners {
		if text := cmp.Or(listenerReduction(before, next, l), lostDynamicSettings(before, next, l)); text != "" {
			found = append(found, Reduction{"listener:" + l.Name, "listener " + l.Name + " " + text})
		}
	}
	return found
}

// listenerReduction returns what the listener l of next gives away, or "".
func listenerReduction(before, next State, l Listener) string {
	had := func(is func(old Listener) bool) bool { return slices.ContainsFunc(before.Listeners, is) }
	replaced := before.replacedBy(l)
	switch {
	case l.Anonymous == Rejected:
		return ""
	case slices.ContainsFunc(replaced, func(old Listener) bool { return old.Anonymous == Rejected }):
		if l.Kind == Controller {
			return "no longer asks for a login or for barnabas.cluster.secret"
		}
		return "no longer asks for a login"
	case l.Anonymous == Denied || l.Kind == Controller:
		return ""
	}

	// Clients without a login have permissions at l. That is no reduction if such clients could reach the node before.
	wasOpen := func(old Listener) bool {
		return old.Kind != Controller && old.Anonymous != Rejected && (l.IsLocal || !old.IsLocal)
	}
	wasUnlimited := had(func(old Listener) bool {
		return old.Kind != Controller && old.Anonymous == Unlimited && (wasOpen(old) || before.countLogins() == 0)
	})
	wasLimitedHere := slices.ContainsFunc(replaced, func(old Listener) bool { return old.Anonymous != Unlimited })
	makesSuperUsers := before.HasAuthorizer && next.HasAuthorizer && l.Anonymous == Unlimited && (wasLimitedHere || !wasUnlimited)
	isNew := l.Kind == Kafka && len(replaced) == 0
	replacesLogin := isNew && next.countLogins() < before.countLogins()
	switch {
	case makesSuperUsers:
		return "makes clients without a login super users (super.users)"
	case replacesLogin, before.countLogins() > 0 && !had(wasOpen):
		return "lets in clients without a login, and ACLs do not deny them everything"
	}
	return ""
}

// lostDynamicSettings describes the dynamic settings that the listener l of next lacks because it has a new name, or returns "". The
// settings of the file would apply again, and these may trust an authority or a password that the operator has removed.
func lostDynamicSettings(before, next State, l Listener) string {
	for _, old := range before.predecessorsOf(l, next) {
		// Another rule covers ssl.client.auth by its effect.
		isKept := func(key string) bool { return key == "ssl.client.auth" || slices.Contains(l.Dynamic, key) }
		if lost := slices.DeleteFunc(slices.Clone(old.Dynamic), isKept); len(lost) > 0 && old.Name != l.Name {
			return "takes the place of " + old.Name + ", but not its dynamic settings " + strings.Join(lost, ", ")
		}
	}
	return ""
}

// countLogins returns how many listeners for Kafka's clients ask for a login.
func (s State) countLogins() (count int) {
	for _, l := range s.Listeners {
		if l.Kind == Kafka && l.Anonymous == Rejected {
			count++
		}
	}
	return count
}

// replacedBy returns the listeners whose place l takes: they have its name or its port. A controller listener that has neither
// takes the place of all controller listeners.
func (s State) replacedBy(l Listener) (replaced []Listener) {
	ofKind := slices.DeleteFunc(slices.Clone(s.Listeners), func(old Listener) bool { return old.Kind != l.Kind })
	for _, old := range ofKind {
		switch {
		case old.Name == l.Name && old.Port == l.Port:
			return []Listener{old} // another one may have the same port at another address
		case old.Name == l.Name, l.Port != 0 && old.Port == l.Port:
			replaced = append(replaced, old)
		}
	}
	if len(replaced) == 0 && l.Kind == Controller {
		return ofKind
	}
	return replaced
}
