package drift

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The keys that decide how long records and committed offsets are kept.
const (
	keyAge           = "log.retention.ms" // stands for log.retention.minutes and log.retention.hours too
	keyBytes         = "log.retention.bytes"
	keyPolicy        = "log.cleanup.policy"
	keyTombstones    = "log.cleaner.delete.retention.ms"
	keyCompactionLag = "log.cleaner.min.compaction.lag.ms"
	keyOffsets       = "offsets.retention.minutes"
	keyAuthorizer    = "authorizer.class.name"
	keyDurable       = "barnabas.durable"
	// keyMachine is not compared. It travels with the hidden settings, which give its default too.
	keyMachine  = "barnabas.machine"
	keyRegistry = "barnabas.http.listeners"
)

// brokerKeys are compared as they are. So are the keys of hiddenKeys, and those of listenerKeys for each listener.
var brokerKeys = []string{
	// What is kept.
	keyBytes, keyPolicy, keyTombstones, keyCompactionLag, keyOffsets, "log.message.timestamp.type",
	"transactional.id.expiration.ms", "producer.id.expiration.ms", "delete.topic.enable",
	"min.insync.replicas", "unclean.leader.election.enable", keyDurable, config.RemoteURLKey,
	// Who gets in, and what is recorded of it.
	"security.profile", "barnabas.acl.dry.run", "barnabas.acl.principal.groups", "barnabas.schemas.subject.topics", config.PasswordMinLengthKey,
	"barnabas.audit.topic", "barnabas.audit.fail.closed", "barnabas.delegation.token.hide.hmac", config.NodePrincipalsKey,
}

// switchKeys are compared only by whether they are set: a secret, a path on the broker's machine, a class that has
// another name with ZooKeeper than with KRaft, and the addresses without which a broker does not protect _schemas.
var switchKeys = []string{"delegation.token.secret.key", "barnabas.audit.log.file",
	"barnabas.audit.key.file", "barnabas.tls.crl.files", keyAuthorizer, keyRegistry}

// hiddenKeys are no secrets, but DescribeConfigs lists them only if they are set, and without a value, as Apache Kafka
// does. Barnabas gives their values to other brokers; see [adminapi.HiddenSettings].
var hiddenKeys = []string{"super.users", "allow.everyone.if.no.acl.found"}

// listenerKeys are compared for each listener whose security protocol contains the map's key.
var listenerKeys = map[string][]string{
	"": {"barnabas.anonymous.principal", "barnabas.address.principals", config.LDAPLookupKey},
	"SSL": {"ssl.client.auth", "ssl.principal.mapping.rules", "barnabas.tls.optional.enable", "barnabas.tls.post.quantum.required", config.GroupAttributesKey,
		config.SPIFFEKey, config.LDAPAuthoritiesKey},
	"SASL": {"sasl.enabled.mechanisms", "sasl.kerberos.principal.to.local.rules", "sasl.oauthbearer.expected.issuer",
		"sasl.oauthbearer.expected.audience", "sasl.oauthbearer.sub.claim.name", "barnabas.oauthbearer.unsecured.allowed",
		"barnabas.sasl.anonymous.enable", "barnabas.su.enable", "barnabas.sasl.close.on.password.change", config.GroupClaimsKey, config.CertificateLoginKey,
		config.PACKey, "barnabas.ldap.base.dn", "barnabas.ldap.user.filter", "barnabas.ldap.name.attribute", "barnabas.ldap.group.filter",
		"barnabas.ldap.max.age.ms", config.LDAPRealmsKey},
}

// unorderedKeys are the lists in which the order means nothing, each with its separator.
var unorderedKeys = map[string]string{keyPolicy: ",", "super.users": ";", config.NodePrincipalsKey: ";",
	"sasl.enabled.mechanisms": ",", "sasl.oauthbearer.expected.audience": ","}

// Hidden returns the values of the compared settings that DescribeConfigs hides.
func Hidden(c *config.Config) (hidden []adminapi.Setting) {
	for _, key := range hiddenKeys {
		s, _ := c.Setting(key)
		hidden = append(hidden, adminapi.Setting{Name: key, Value: s.Value, Source: s.Source})
	}
	machine, source := machineOf(c), kmsg.ConfigSourceDefaultConfig
	if machine.IsStated {
		source = kmsg.ConfigSourceStaticBrokerConfig
	}
	return append(hidden, adminapi.Setting{Name: keyMachine, Value: machine.Name, Source: source})
}

// Machine is the machine on which a broker runs.
type Machine = adminapi.Machine

func machineOf(c *config.Config) Machine {
	if name := c.Broker().Machine; name != "" {
		return Machine{Name: name, IsStated: true}
	}
	name, _ := os.Hostname() // without one, the machine is not known
	return Machine{Name: name}
}

// machine returns the machine that a broker has reported with its hidden settings, or the zero value.
func (s Settings) machine() Machine {
	v := s[keyMachine]
	return Machine{Name: v.Text, IsStated: v.Text != "" && v.Source != kmsg.ConfigSourceDefaultConfig}
}

// withHidden appends the hidden settings to the entries of DescribeConfigs.
func withHidden(entries []config.Entry, hidden []adminapi.Setting) []config.Entry {
	for _, s := range hidden {
		entries = append(entries, config.Entry{Name: s.Name, Value: &s.Value, Source: s.Source, ReadOnly: true})
	}
	return entries
}

// Settings are the compared settings of one broker, by key. A key is absent if the broker does not have it or hides its
// value; such a key is not compared.
type Settings map[string]Value

// Value is the effective value of one setting.
type Value = adminapi.ComparedValue

// Of returns the settings of a broker with the configuration c.
func Of(c *config.Config) Settings {
	return settingsFromEntries(withHidden(c.DescribeBroker(nil), Hidden(c)))
}

// Ask asks a broker for its settings. The connection needs DescribeConfigs on the cluster.
func Ask(ctx context.Context, broker kmsg.Requestor, id int32) (Settings, error) {
	entries, err := Describe(ctx, broker, strconv.Itoa(int(id)))
	if err != nil {
		return nil, err
	}
	// Without the hidden settings, the others are still compared.
	hidden, err := adminapi.HiddenSettings.Call(ctx, broker, adminapi.None{})
	areUnknown := errors.Is(err, adminapi.ErrNotSupported) || errors.Is(err, kerr.ClusterAuthorizationFailed)
	if err != nil && !areUnknown {
		return nil, err
	}
	return settingsFromEntries(withHidden(entries, hidden)), nil
}

// Describe sends DescribeConfigs for one broker resource: a broker's id, or "" for the values that are set for the
// cluster.
func Describe(ctx context.Context, broker kmsg.Requestor, name string) ([]config.Entry, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.SetVersion(4)
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name}}
	resp, err := req.RequestWith(ctx, broker)
	switch {
	case err != nil:
		return nil, err
	case len(resp.Resources) != 1:
		return nil, fmt.Errorf("DescribeConfigs returned %d resources instead of one", len(resp.Resources))
	case resp.Resources[0].ErrorCode != 0:
		return nil, protocol.ErrorCode(resp.Resources[0].ErrorCode)
	}
	return resp.Resources[0].Configs, nil
}

// describedConfigs holds the entries of a DescribeConfigs response, by name.
type describedConfigs map[string]config.Entry

// settingsFromEntries picks the compared settings. Of two entries with one name, the later one counts.
func settingsFromEntries(entries []config.Entry) Settings {
	d := describedConfigs{}
	for _, key := range hiddenKeys { // not listed means not set
		d[key] = config.Entry{Name: key, Value: &config.Lookup(config.ScopeBroker, key).Default, Source: kmsg.ConfigSourceDefaultConfig}
	}
	for _, e := range entries {
		if e.Name == metadata.MinISRKey && e.Source == kmsg.ConfigSourceDefaultConfig {
			e.Value = &config.Lookup(config.ScopeBroker, e.Name).Default // a broker describes what a new topic would get
		}
		d[e.Name] = e
	}
	s := Settings{}
	for _, key := range slices.Concat(brokerKeys, hiddenKeys, []string{keyMachine, keyClock}) {
		if v, ok := d.value(key, key); ok {
			s[key] = v
		}
	}
	for _, key := range switchKeys {
		if e, ok := d[key]; ok {
			text := "not set"
			if (e.IsSensitive && e.Source != kmsg.ConfigSourceDefaultConfig) || d.text(key) != "" {
				text = "set"
			}
			if key == "barnabas.audit.log.file" && d.text(key) == "off" {
				text = "off"
			}
			s[key] = Value{Text: text, Written: key + " " + text, Source: e.Source}
		}
	}
	if d.text(keyAuthorizer) == "" {
		delete(s, keyRegistry) // it decides nothing about access then
	}
	if v, ok := d.retentionMs(); ok {
		s[keyAge] = v
	}
	d.addListeners(s)
	return s
}

// text returns the value of an entry, or "" if it has none.
func (d describedConfigs) text(name string) string {
	if v := d[name].Value; v != nil {
		return strings.TrimSpace(*v)
	}
	return ""
}

// value returns the value of the entry with the given name, which is key or key with a listener's prefix.
func (d describedConfigs) value(name, key string) (Value, bool) {
	e, ok := d[name]
	if !ok || e.IsSensitive {
		return Value{}, false
	}
	v := Value{Text: d.text(name), Source: e.Source}
	if !slices.Contains(hiddenKeys, key) {
		v.Written = fmt.Sprintf("%s=%.200s", name, v.Text)
	}
	if separator, ok := unorderedKeys[key]; ok {
		v.Text = sortedList(v.Text, separator)
	}
	if key == keyBytes && strings.HasPrefix(v.Text, "-") {
		v.Text = "-1"
	}
	if k := config.Lookup(config.ScopeBroker, key); k != nil && k.Type == kmsg.ConfigTypeBoolean {
		v.Text = strings.ToLower(v.Text)
	}
	return v, true
}

func sortedList(list, separator string) string {
	var items []string
	for item := range strings.SplitSeq(list, separator) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	slices.Sort(items)
	return strings.Join(slices.Compact(items), separator)
}

// retentionMs returns the retention time in milliseconds, or -1 if it is unlimited. The first of its three keys that has a value
// decides.
func (d describedConfigs) retentionMs() (Value, bool) {
	for _, unit := range []struct {
		key string
		ms  int64
	}{{keyAge, 1}, {"log.retention.minutes", 60_000}, {"log.retention.hours", 3_600_000}} {
		v, _ := d.value(unit.key, unit.key)
		n, err := strconv.ParseInt(v.Text, 10, 64)
		if err != nil {
			continue
		}
		v.Text = "-1"
		if n >= 0 && n < math.MaxInt64/unit.ms {
			v.Text = strconv.FormatInt(n*unit.ms, 10)
		}
		return v, true
	}
	return Value{}, false
}

// addListeners adds the settings of each listener under its prefix. A listener that only one of two brokers has is thus not
// compared.
func (d describedConfigs) addListeners(s Settings) {
	protocols := map[string]string{}
	for _, pair := range config.SplitCSV(strings.ToUpper(d.text("listener.security.protocol.map"))) {
		name, security, _ := strings.Cut(pair, ":")
		protocols[strings.TrimSpace(name)] = strings.TrimSpace(security)
	}
	for _, address := range config.SplitCSV(strings.ToUpper(d.text("listeners"))) {
		name, _, _ := strings.Cut(address, "://")
		security, ok := protocols[name]
		if !ok {
			continue
		}
		prefix := "listener.name." + strings.ToLower(name) + "."
		s[prefix+"security.protocol"] = Value{Text: security, Written: fmt.Sprintf("listener.security.protocol.map with %.200s:%.20s", name, security),
			Source: kmsg.ConfigSourceStaticBrokerConfig}
		for part, keys := range listenerKeys {
			if !strings.Contains(security, part) {
				continue
			}
			for _, key := range keys {
				spellings := []string{prefix + "oauthbearer." + key, prefix + key, key}
				first := slices.IndexFunc(spellings, func(name string) bool { return d[name].Name != "" })
				if first < 0 {
					continue
				}
				if v, ok := d.value(spellings[first], key); ok {
					s[prefix+key] = v
				}
			}
		}
	}
}
