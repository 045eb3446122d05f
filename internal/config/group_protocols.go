package config

import (
	"slices"
	"strings"
)

const groupProtocolsKey = "group.coordinator.rebalance.protocols"

// RejectedGroupProtocols returns those of "consumer" and "streams" that the operator has left out of
// group.coordinator.rebalance.protocols. The default that is shown is that of 3.9, and disables nothing.
func (c *Config) RejectedGroupProtocols() []string {
	if !c.IsSet(groupProtocolsKey) {
		return nil
	}
	isListed := func(name string) bool { return slices.Contains(c.Broker().Group.RebalanceProtocols, name) }
	return slices.DeleteFunc([]string{"consumer", "streams"}, isListed)
}

// noteRejectedGroupProtocols adds a warning, because a list that was written for 3.9 leaves out protocols that came later.
func (l *loader) noteRejectedGroupProtocols() {
	if rejected := l.c.RejectedGroupProtocols(); len(rejected) > 0 && l.c.hasBrokerRole() {
		s, _ := l.c.lookup(groupProtocolsKey)
		l.addNote(NoteOther, s, "members of %s groups are rejected; remove this key to serve all protocols", strings.Join(rejected, " and "))
	}
}
