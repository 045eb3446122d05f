package config

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

const (
	clientRacksKey   = "barnabas.client.racks"
	rackConsumersKey = "barnabas.client.racks.consumers"
)

// ClientRacks maps networks to racks. It is immutable, and the zero value has no networks.
type ClientRacks struct {
	racks   map[netip.Prefix]string
	lengths []int // of the prefixes, ascending
}

// Of returns the rack of the smallest network that contains the address, or "".
func (r ClientRacks) Of(address netip.Addr) string {
	for _, length := range slices.Backward(r.lengths) {
		network, _ := address.Unmap().Prefix(length) // the zero value, if the length is one of IPv6 and the address is not
		if rack, ok := r.racks[network]; ok {
			return rack
		}
	}
	return ""
}

// Names returns the racks, sorted.
func (r ClientRacks) Names() []string { return slices.Compact(slices.Sorted(maps.Values(r.racks))) }

func parseClientRacks(entries []string) (ClientRacks, error) {
	r := ClientRacks{racks: map[netip.Prefix]string{}}
	for _, entry := range entries {
		text, rack, _ := strings.Cut(entry, "=")
		rack = strings.TrimSpace(rack)
		if rack == "" {
			return ClientRacks{}, fmt.Errorf("%q is not NETWORK=RACK, such as 10.1.0.0/16=zone-a", entry)
		}
		if strings.Contains(rack, "=") && strings.ContainsAny(rack, "; \t\n") {
			return ClientRacks{}, fmt.Errorf("%q needs commas between its networks", entry)
		}
		network, err := ParseNetwork(strings.TrimSpace(text))
		if err != nil {
			return ClientRacks{}, err
		}
		if r.racks[network] != "" {
			return ClientRacks{}, fmt.Errorf("%s appears twice", network)
		}
		r.racks[network] = rack
		r.lengths = append(r.lengths, network.Bits())
	}
	slices.Sort(r.lengths)
	r.lengths = slices.Compact(r.lengths)
	return r, nil
}

// RackConsumers lists the consumers that read in the rack of their network. It is immutable, and the zero value lists none.
type RackConsumers struct {
	users, clientIDs []string // a final * matches any rest
}

// IsEmpty reports whether the list has no entry.
func (c RackConsumers) IsEmpty() bool { return len(c.users)+len(c.clientIDs) == 0 }

// Has reports whether a consumer is listed, by the name of its principal or by its client id.
func (c RackConsumers) Has(user, clientID string) bool {
	return isListedName(c.users, user) || isListedName(c.clientIDs, clientID)
}

func isListedName(entries []string, name string) bool {
	return slices.ContainsFunc(entries, func(entry string) bool {
		prefix, isPrefix := strings.CutSuffix(entry, "*")
		return entry == name || (isPrefix && strings.HasPrefix(name, prefix))
	})
}

// parseRackConsumers splits at semicolons, as for super.users, because the name of a certificate has commas.
func parseRackConsumers(value string) (c RackConsumers, _ error) {
	for entry := range strings.SplitSeq(value, ";") {
		entry = strings.TrimSpace(entry)
		kind, name, _ := strings.Cut(entry, ":")
		switch {
		case entry == "":
		case strings.Contains(name, "User:"), strings.Contains(name, "Account:"), strings.Contains(name, "ClientId:"):
			return RackConsumers{}, fmt.Errorf("%q needs semicolons between its entries", entry)
		case strings.Contains(strings.TrimSuffix(name, "*"), "*"):
			return RackConsumers{}, fmt.Errorf("%q may have a * only at its end", entry)
		case (kind == "User" || kind == "Account") && name != "":
			c.users = append(c.users, name)
		case kind == "ClientId" && name != "":
			c.clientIDs = append(c.clientIDs, name)
		default:
			return RackConsumers{}, fmt.Errorf("%q is neither User:NAME nor ClientId:ID", entry)
		}
	}
	return c, nil
}

// RackAwareSelector is the replica.selector.class that sends consumers to a replica in their own rack (KIP-392).
const RackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

// IsRackAware reports whether the selector is [RackAwareSelector].
func (r *Replication) IsRackAware() bool { return r.SelectorClass == RackAwareSelector }
