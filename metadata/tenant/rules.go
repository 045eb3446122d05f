package tenant

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RulesKey is the key of the rules in the cluster-wide default broker configuration.
const RulesKey = metadata.TenantRulesKey

// AllTopics is the prefix that stands for every name.
const AllTopics = "*"

// maxRulesBytes keeps the value below the 32,767 bytes that a string has in Kafka's protocol.
const maxRulesBytes = 32_000

// Limit is the name of a rule that has a number.
type Limit string

// The limits. A maximum of topics, partitions, groups or bytes is for all of a tenant together.
const (
	MinReplicas       Limit = "min.replicas"
	MinInSyncReplicas Limit = "min.insync.replicas"
	MaxTopics         Limit = "max.topics"
	MaxPartitions     Limit = "max.partitions"
	MaxGroups         Limit = "max.groups"
	MaxRetentionMs    Limit = "max.retention.ms"
	MaxStoredBytes    Limit = "max.stored.bytes"
)

// lockedRule is the name of the rule that names a topic setting which may not be changed.
const lockedRule = "locked"

// requiredRule is the name of the rule that names a topic setting and the value that it must have.
const requiredRule = "required"

// units has, for each limit, the factor of each suffix that its number may have.
var units = map[Limit]map[string]int64{
	MinReplicas:       {"": 1},
	MinInSyncReplicas: {"": 1},
	MaxTopics:         {"": 1},
	MaxPartitions:     {"": 1},
	MaxGroups:         {"": 1},
	MaxRetentionMs:    {"": 1, "ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000},
	MaxStoredBytes:    {"": 1, "KB": 1 << 10, "MB": 1 << 20, "GB": 1 << 30, "TB": 1 << 40},
}

// Tenant is the rules for one prefix of topic names.
type Tenant struct {
	Prefix string          // as written; may be AllTopics
	Limits map[Limit]int64 // only those that are set; none is negative
	Locked []string        // keys of topic settings
	// Required has the canonical value that each of some topic settings must have.
	Required map[string]string
}

// reject returns POLICY_VIOLATION with the limit and the reason.
func (t *Tenant) reject(limit Limit, format string, args ...any) error {
	return t.rejectByRule(fmt.Sprintf("%s=%d", limit, t.Limits[limit]), format, args...)
}

func (t *Tenant) rejectByRule(rule, format string, args ...any) error {
	return protocol.Errorf(protocol.ErrPolicyViolation, "Rule %s for prefix '%s': %s.", rule, t.Prefix, fmt.Sprintf(format, args...))
}

// Rules are the tenants of a cluster. The zero value has none.
type Rules struct {
	Tenants []*Tenant // in the order of the setting

	byPrefix  map[string]*Tenant // by normalized prefix
	lengths   []int              // of the keys of byPrefix, ascending
	protected []string           // see Settings.ProtectedTopics
}

// Parse reads the value of [RulesKey]: entries with commas between them. An entry is a prefix and its rules, with white
// space between them. The error says what is wrong, for an operator.
func Parse(value string, settings Settings) (*Rules, error) {
	if len(value) > maxRulesBytes {
		return &Rules{}, fmt.Errorf("the rules have %d bytes, and at most %d are allowed", len(value), maxRulesBytes)
	}
	r := &Rules{byPrefix: map[string]*Tenant{}, protected: settings.ProtectedTopics()}
	for _, words := range splitEntries(value) {
		t, err := r.findOrAdd(words[0])
		if err != nil {
			return &Rules{}, err
		}
		if len(words) == 1 {
			return &Rules{}, fmt.Errorf("prefix '%s' has no rule", t.Prefix)
		}
		for _, word := range words[1:] {
			if err := t.addRule(word, settings); err != nil {
				return &Rules{}, fmt.Errorf("'%s' for prefix '%s': %w", word, t.Prefix, err)
			}
		}
	}
	slices.Sort(r.lengths)
	r.lengths = slices.Compact(r.lengths)
	return r, nil
}

// normalize makes names equal that differ only in dots and underscores. Kafka allows only one of two such topics, so a
// topic shop_orders takes the place of shop.orders, and has to keep its rules.
func normalize(name string) string { return strings.ReplaceAll(name, ".", "_") }

func (r *Rules) findOrAdd(prefix string) (*Tenant, error) {
	key := normalize(prefix)
	if prefix == AllTopics {
		key = ""
	} else if metadata.InvalidTopicName(key) != "" {
		return nil, fmt.Errorf("'%s' is not a prefix: an entry begins with the first characters of topic names, or with %s alone", prefix, AllTopics)
	}
	t := r.byPrefix[key]
	if t == nil {
		t = &Tenant{Prefix: prefix, Limits: map[Limit]int64{}}
		r.byPrefix[key] = t
		r.Tenants = append(r.Tenants, t)
		r.lengths = append(r.lengths, len(key))
	}
	if t.Prefix != prefix {
		return nil, fmt.Errorf("the prefixes '%s' and '%s' cover the same topics, because '.' and '_' count as one character", t.Prefix, prefix)
	}
	return t, nil
}

func (t *Tenant) addRule(word string, settings Settings) error {
	name, value, _ := strings.Cut(word, "=")
	if name == lockedRule {
		if len(settings.KeysThatSet(value)) == 0 {
			return fmt.Errorf("topics have no setting '%s'", value)
		}
		t.Locked = append(t.Locked, value)
		return nil
	}
	if name == requiredRule {
		return t.addRequired(value, settings)
	}
	limit := Limit(name)
	if units[limit] == nil {
		return fmt.Errorf("the rules are %s, %s, %s, %s, %s, %s, %s, %s and %s",
			MinReplicas, MinInSyncReplicas, MaxTopics, MaxPartitions, MaxGroups, MaxRetentionMs, MaxStoredBytes, lockedRule, requiredRule)
	}
	if earlier, twice := t.Limits[limit]; twice {
		return fmt.Errorf("the prefix has %s=%d already", limit, earlier)
	}
	suffix := strings.TrimLeft(value, "0123456789")
	n, err := strconv.ParseInt(strings.TrimSuffix(value, suffix), 10, 64)
	factor := units[limit][suffix]
	if err != nil || factor == 0 || n > math.MaxInt64/factor {
		return errors.New("the value must be a whole number of 0 or more; a time may end in ms, s, m, h, d or w, and a size in KB, MB, GB or TB")
	}
	t.Limits[limit] = n * factor
	return nil
}

// addRequired adds the rule for a setting that is written as key=value.
func (t *Tenant) addRequired(setting string, settings Settings) error {
	key, value, hasValue := strings.Cut(setting, "=")
	keys := settings.KeysThatSet(key)
	if len(keys) == 0 {
		return fmt.Errorf("topics have no setting '%s'", key)
	}
	if !hasValue {
		return fmt.Errorf("write %s=%s=VALUE", requiredRule, key)
	}
	if earlier, twice := t.Required[key]; twice {
		return fmt.Errorf("the prefix requires %s=%s already", key, earlier)
	}
	value, err := settings.CanonicalValue(key, value)
	if err != nil {
		return err
	}
	if t.Required == nil {
		t.Required = map[string]string{}
	}
	t.Required[key] = value
	t.Locked = append(t.Locked, keys[1:]...) // they would override the value
	return nil
}

// Of returns the tenants whose rules hold for a topic, the one with the longest prefix first. The topics in which brokers
// keep their own state have none.
func (r *Rules) Of(topic string) []*Tenant { return r.appendOf(nil, topic) }

// appendOf appends the result of Of to tenants. It does not allocate otherwise, because Produce calls it.
func (r *Rules) appendOf(tenants []*Tenant, topic string) []*Tenant {
	if len(r.Tenants) == 0 || isExempt(topic, r.protected) {
		return tenants
	}
	var buffer [256]byte
	name := append(buffer[:0], topic...)
	for i, c := range name { // as normalize does
		if c == '.' {
			name[i] = '_'
		}
	}
	for _, length := range slices.Backward(r.lengths) {
		if length > len(name) {
			continue
		}
		if t := r.byPrefix[string(name[:length])]; t != nil {
			tenants = append(tenants, t)
		}
	}
	return tenants
}

func isExempt(topic string, protected []string) bool {
	return metadata.IsInternal(topic) || topic == metadata.SchemasTopic || slices.Contains(protected, topic)
}

// Topics returns the topics of a tenant, in the order of their names. Its work does not grow with the topics of others.
func (r *Rules) Topics(image *metadata.Image, t *Tenant) []*metadata.Topic {
	return r.appendTopics(nil, image, "", normalize(strings.TrimPrefix(t.Prefix, AllTopics)))
}

// appendTopics appends the topics with rules whose names begin with start, followed by rest. An underscore in rest also
// stands for a dot. It tries both spellings, and follows only those with which some topic begins.
func (r *Rules) appendTopics(topics []*metadata.Topic, image *metadata.Image, start, rest string) []*metadata.Topic {
	word, rest, hasSeparator := strings.Cut(rest, "_")
	start += word
	for topic := range image.TopicsFrom(start) {
		if !strings.HasPrefix(topic.Name, start) {
			break
		}
		if hasSeparator {
			topics = r.appendTopics(topics, image, start+".", rest) // a dot sorts before an underscore
			return r.appendTopics(topics, image, start+"_", rest)
		}
		if !isExempt(topic.Name, r.protected) {
			topics = append(topics, topic)
		}
	}
	return topics
}

// Use is what the topics of a tenant amount to in the metadata.
type Use struct{ Topics, Partitions int64 }

// Status is a tenant with all that it uses in the whole cluster.
type Status struct {
	Tenant
	Use
	Groups      int64
	StoredBytes int64 // what counts for MaxStoredBytes
	OffsetBytes int64 // the part of StoredBytes that is committed offsets
	Violating   int64 // topics that break a rule on replicas, retention or a required value
}

// Use counts the topics and partitions of a tenant.
func (r *Rules) Use(image *metadata.Image, t *Tenant) (use Use) {
	for _, topic := range r.Topics(image, t) {
		use.Topics++
		use.Partitions += int64(len(topic.Partitions))
	}
	return use
}

// Replicas returns the number of replicas of a partition, without those that a reassignment is still adding.
func Replicas(p *metadata.Partition) int { return len(p.Replicas) - len(p.Adding) }
