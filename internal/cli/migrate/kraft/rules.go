package kraft

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/config"
)

// This file finds the restrictions that a cluster would lose by a step of its migration.

const authorizerKey = "authorizer.class.name"

// controllerRules are the settings that Apache Kafka's controllers apply to clients' commands. Barnabas applies those of the
// broker that receives the command.
var controllerRules = []struct {
	name     string
	stricter func(controller, broker string) bool
}{
	{authorizerKey, func(c, b string) bool { return c != "" && b == "" }},
	{"delete.topic.enable", func(c, b string) bool { return !strings.EqualFold(c, "true") && strings.EqualFold(b, "true") }},
	{"delegation.token.max.lifetime.ms", isSmallerOrIncomparable},
	{"delegation.token.expiry.time.ms", isSmallerOrIncomparable},
}

// isSmallerOrIncomparable reports whether a is a smaller number than b. It also returns true if they differ and cannot be compared, as
// when a config provider has one of the values.
func isSmallerOrIncomparable(a, b string) bool {
	x, errA := strconv.ParseInt(a, 10, 64)
	y, errB := strconv.ParseInt(b, 10, 64)
	return a != b && (errA != nil || errB != nil || x < y)
}

func (f SettingsFile) isOfController() bool {
	return strings.Contains(f.Settings["process.roles"], "controller")
}

// stricterControllerSettings returns a line for each setting in which the file of a controller is stricter than a running broker.
func (m *Migration) stricterControllerSettings(files []SettingsFile) []string {
	var lost brokerLines
	for _, rule := range controllerRules {
		value := func(settings map[string]string) string {
			return cmp.Or(strings.TrimSpace(settings[rule.name]), config.LookupBroker(rule.name).Default)
		}
		for _, b := range m.Brokers {
			n := m.Nodes[b.ID]
			at := slices.IndexFunc(files, func(f SettingsFile) bool {
				return n != nil && f.isOfController() && rule.stricter(value(f.Settings), value(n.Settings))
			})
			if at >= 0 {
				lost.add(b.ID, rule.name+" is stricter in "+files[at].Path+". Controllers of Barnabas do not apply it to clients: set it on the brokers")
			}
		}
	}
	return lost.lines()
}

// uncomparableControllerSettings returns a line for the controllers' settings that cannot be compared, because brokers do not report theirs.
func uncomparableControllerSettings(files []SettingsFile) []string {
	if !slices.ContainsFunc(files, func(f SettingsFile) bool { return f.isOfController() && f.Settings[authorizerKey] != "" }) {
		return nil
	}
	return []string{"super.users and allow.everyone.if.no.acl.found were not checked: under controllers of Barnabas, only the brokers' values apply to clients"}
}

// listenersDifferFromFile reports whether a described setting opens or protects listeners, and was changed while the broker
// ran. Barnabas ignores such a change, so it would open a listener again that the operator has removed.
func listenersDifferFromFile(c *kmsg.DescribeConfigsResponseResourceConfig) bool {
	if (c.Name != "listeners" && c.Name != "listener.security.protocol.map") || c.Source != kmsg.ConfigSourceDynamicBrokerConfig {
		return false
	}
	return !slices.ContainsFunc(c.ConfigSynonyms, func(s kmsg.DescribeConfigsResponseResourceConfigConfigSynonym) bool {
		return s.Source == kmsg.ConfigSourceStaticBrokerConfig && s.Value != nil && c.Value != nil && *s.Value == *c.Value
	})
}
