package config

import (
	"fmt"
	"sort"
)

// NotesAlone returns a note for each internal topic whose replication factor is set to more than one. A broker that is
// alone in its cluster creates these topics with one replica.
func (c *Config) NotesAlone() (notes []Note) {
	for _, key := range []string{"offsets.topic.replication.factor", "transaction.state.log.replication.factor",
		"share.coordinator.state.topic.replication.factor"} {
		if n := c.int64Value(key); n > 1 && c.IsSet(key) {
			s, _ := c.lookup(key)
			notes = append(notes, Note{Kind: NoteClamped, Setting: s,
				Message: fmt.Sprintf("is %d, but this is the only broker: the topic is created with 1 replica. After adding brokers, add replicas by a reassignment", n)})
		}
	}
	return notes
}

// Print returns the effective values that are set, or those of all keys, as lines of the form "key = value", sorted by
// name and without secrets. A broker prints them at start.
func (c *Config) Print(all bool) []string {
	seen := make(map[string]bool)
	for name := range c.static {
		seen[name] = true
	}
	for name := range c.perBroker {
		seen[name] = true
	}
	for name := range c.clusterDefault {
		seen[name] = true
	}
	if all {
		for _, k := range Keys(ScopeBroker) {
			if !k.Internal && k.Release != ReleaseOld {
				seen[k.Name] = true
			}
		}
	}
	names := make([]string, 0, len(seen))
	for name := range seen {
		names = append(names, name)
	}
	sort.Strings(names)
	for i, name := range names {
		s, ok := c.lookup(name)
		value := s.displayValue()
		switch {
		case IsSensitiveKey(name) && ok:
			value = Redacted
		case !ok:
			value = "null"
		}
		names[i] = name + " = " + value
	}
	return names
}
