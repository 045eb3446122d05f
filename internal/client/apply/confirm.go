package apply

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// requireConfirmation makes a change depend on a confirmation. name is a topic, a setting for all brokers or the resource of an ACL. If
// the risk is not the loss of records, kind names it: the confirmation of one risk must not allow another.
func (c *Change) requireConfirmation(name, kind, reason string) {
	name = url.QueryEscape(name) // the name of a group may have commas, and signs that a shell would run
	if kind != "" {
		name += ":" + kind
	}
	if !slices.Contains(c.Confirm, name) {
		c.Confirm = append(c.Confirm, name)
	}
	if !slices.Contains(strings.Split(c.Risk, "; "), reason) {
		c.Risk = strings.TrimPrefix(c.Risk+"; "+reason, "; ")
	}
}

// Unconfirmed returns the confirmations that the plan needs and that are not among the given ones.
func (p *Plan) Unconfirmed(confirmed []string) (names []string) {
	for i := range p.Changes {
		for _, name := range p.Changes[i].Confirm {
			if !slices.Contains(confirmed, name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// confirmEndOfProtections asks for a confirmation of each protection that a change ends. ends reports whether a setting
// is no longer true after the change.
func (c *Change) confirmEndOfProtections(present *TopicState, ends func(key string) bool) {
	for _, key := range slices.Sorted(maps.Keys(present.Config)) {
		value := present.Config[key]
		// Brokers reject a change that turns encryption off.
		if metadata.EndsProtection(metadata.TopicResource, key, value, "") && !isEncryption(key, value) && ends(key) {
			c.requireConfirmation(c.Name, key, "it ends "+key)
		}
	}
}

// turnsOff reports whether the change deletes a setting, or gives it another value than true.
func (c *Change) turnsOff(key string) bool {
	next, changes := c.settings[key]
	return changes && (next == nil || !metadata.IsTrue(*next))
}

// endsProtection reports whether a new value of a setting for all brokers ends a protection, or a part of one.
func endsProtection(key, before, after string) bool {
	switch key {
	case tenant.RulesKey:
		kept := ruleNames(after)
		return slices.ContainsFunc(ruleNames(before), func(name string) bool { return !slices.Contains(kept, name) })
	case metadata.PasswordMinLengthKey:
		old, _ := strconv.Atoi(before)
		next, _ := strconv.Atoi(after)
		return next < old
	}
	return metadata.EndsProtection(metadata.BrokerResource, key, before, after)
}

// ruleNames names each rule for tenants with its prefix. A limit has no number, because another number does not end it.
// An invalid value has no rules.
func ruleNames(value string) (names []string) {
	rules, _ := ops.ParseTenantRules(value, nil)
	for _, t := range rules.Tenants {
		for limit := range t.Limits {
			names = append(names, t.Prefix+" "+string(limit))
		}
		for _, key := range t.Locked {
			names = append(names, t.Prefix+" locked="+key)
		}
		for key, required := range t.Required {
			names = append(names, t.Prefix+" required="+key+"="+required)
		}
	}
	return names
}
