package quota

import (
	"iter"
	"net/netip"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Kind is the resource that a quota limits.
type Kind uint8

// The kinds of quota.
const (
	Produce            Kind = iota // bytes of produce requests per second
	Fetch                          // bytes of fetch responses per second
	Request                        // percent of one thread's time
	ControllerMutation             // partitions created or deleted per second
	ConnectionCreation             // new connections per second from one IP address

	kindCount
)

// Kinds is how many kinds there are.
const Kinds = int(kindCount)

// keys are the names of the quotas on the wire and in the metadata.
var keys = [kindCount]string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
	"connection_creation_rate"}

// String is Kafka's name of the quota.
func (k Kind) String() string { return keys[k] }

// Limits are the quotas in force.
type Limits struct {
	byKind [kindCount]map[metadata.QuotaEntity]float64
}

// NewLimits returns the limits of the metadata's quotas.
func NewLimits(quotas iter.Seq2[metadata.QuotaEntity, map[string]float64]) *Limits {
	l := &Limits{}
	for entity, values := range quotas {
		if ip, err := netip.ParseAddr(entity.IP.Name); err == nil {
			entity.IP.Name = ip.Unmap().String() // normalize the address: Java's tools write ::1 as 0:0:0:0:0:0:0:1
		}
		for kind, key := range keys {
			value, ok := values[key]
			if !ok || (Kind(kind) == ConnectionCreation) != entity.IP.Set {
				continue
			}
			if l.byKind[kind] == nil {
				l.byKind[kind] = map[metadata.QuotaEntity]float64{}
			}
			l.byKind[kind][entity] = value
		}
	}
	return l
}

// Any reports whether there is any quota of the kind.
func (l *Limits) Any(kind Kind) bool { return len(l.byKind[kind]) > 0 }

func namedQuota(name string) metadata.QuotaName { return metadata.QuotaName{Set: true, Name: name} }

var byDefault = metadata.QuotaName{Set: true}

// Find returns the bound of the most specific quota that applies to a client. ok is false if none applies. Several clients can share one
// quota, so that the sum of their usage is compared with the bound. The second result names those clients:
//
//   - A quota for a user is shared by all clients of that user.
//   - A quota for a user and a client id is shared by the clients with that user and that id.
//   - A quota for a client id is shared by all clients with that id, whatever their user.
//
// A default quota applies to each user or client id separately.
func (l *Limits) Find(kind Kind, user, clientID string) (bound float64, shared metadata.QuotaEntity, ok bool) {
	of := l.byKind[kind]
	if len(of) == 0 {
		return 0, shared, false
	}
	u, c := namedQuota(user), namedQuota(clientID)
	// The entries are in Kafka's order of precedence.
	for _, try := range [...]struct{ entry, shared metadata.QuotaEntity }{
		{metadata.QuotaEntity{User: u, ClientID: c}, metadata.QuotaEntity{User: u, ClientID: c}},
		{metadata.QuotaEntity{User: u, ClientID: byDefault}, metadata.QuotaEntity{User: u, ClientID: c}},
		{metadata.QuotaEntity{User: u}, metadata.QuotaEntity{User: u}},
		{metadata.QuotaEntity{User: byDefault, ClientID: c}, metadata.QuotaEntity{User: u, ClientID: c}},
		{metadata.QuotaEntity{User: byDefault, ClientID: byDefault}, metadata.QuotaEntity{User: u, ClientID: c}},
		{metadata.QuotaEntity{User: byDefault}, metadata.QuotaEntity{User: u}},
		{metadata.QuotaEntity{ClientID: c}, metadata.QuotaEntity{ClientID: c}},
		{metadata.QuotaEntity{ClientID: byDefault}, metadata.QuotaEntity{ClientID: c}},
	} {
		if clientID == "" && try.entry.ClientID.Set {
			continue // Kafka applies no quota with a client id to a client without one, not even the default
		}
		if bound, ok := of[try.entry]; ok {
			return bound, try.shared, true
		}
	}
	return 0, shared, false
}

// FindIP returns how many new connections per second an IP address may open. ok is false if it has no quota.
func (l *Limits) FindIP(ip string) (bound float64, ok bool) {
	of := l.byKind[ConnectionCreation]
	if bound, ok = of[metadata.QuotaEntity{IP: namedQuota(ip)}]; !ok {
		bound, ok = of[metadata.QuotaEntity{IP: byDefault}]
	}
	return bound, ok
}
