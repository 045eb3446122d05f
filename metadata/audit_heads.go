package metadata

import (
	"maps"
	"strconv"
	"strings"
)

// AuditAccessKey is the setting by which a topic asks for entries about its reads and writes.
const AuditAccessKey = "barnabas.audit.access"

const auditHeadPrefix = "barnabas.audit.head."

// AuditHeadKey returns the key in the cluster-wide default broker configuration under which a node notes the head of its
// audit log. See [IsNodeState]. Only that node writes it, and DescribeConfigs lists it only if it is asked for by name.
func AuditHeadKey(node int32) string { return auditHeadPrefix + strconv.Itoa(int(node)) }

// IsAuditHeadKey reports whether key is the [AuditHeadKey] of some node.
func IsAuditHeadKey(key string) bool { return strings.HasPrefix(key, auditHeadPrefix) }

// ReconfiguresBrokers reports whether r, an element of d.Configs, is a change of brokers' settings. A new head of an audit log
// is not.
func (d *Delta) ReconfiguresBrokers(r ConfigResource) bool {
	if r.Type != BrokerResource {
		return false
	}
	before, after := d.Before.Config(r.Type, r.Name), d.After.Config(r.Type, r.Name)
	// A setting that is written again with the same value makes brokers load it again.
	return maps.Equal(before, after) || !maps.Equal(WithoutAuditHeads(before), WithoutAuditHeads(after))
}

// WithoutAuditHeads returns a copy of a broker configuration that has only its settings.
func WithoutAuditHeads(values map[string]string) map[string]string {
	values = maps.Clone(values)
	maps.DeleteFunc(values, func(key, _ string) bool { return IsAuditHeadKey(key) })
	return values
}
