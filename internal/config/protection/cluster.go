package protection

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// featurePrefix begins the name of a feature that is never finalized. The rest is a State. Our controllers and Apache Kafka's store
// the features of a registration that they do not know. ZooKeeper has none.
const featurePrefix = "barnabas.protection:"

// maxListedBytes bounds the names of groups in a registration, because the name of a feature has a limited length.
const maxListedBytes = 4 << 10

// Feature returns the entry with which a broker's registration carries the state of its file. It leaves out the dynamic settings,
// which change without a registration, and which a new broker cannot have yet.
func Feature(c *config.Config) metadata.FeatureRange {
	static, _ := c.WithDynamic(nil, nil)
	s, size := Of(static, Stored{}), 0
	for i, name := range s.Listed {
		size += len(name) + len(`"",`)
		if size > maxListedBytes {
			s.Listed = s.Listed[:i]
			break
		}
	}
	text, _ := json.Marshal(s) // no field can fail
	return metadata.FeatureRange{Name: featurePrefix + string(text), Max: 1}
}

// CheckInCluster is [Check] for a broker whose data directories have no state: it is new, has new disks, or starts on Apache Kafka's
// data. It compares the broker with its own last registration. A broker without one needs the protection of one of the others: they
// differ during a rolling change. Fenced brokers count only if all are fenced, because one may have been retired before the cluster
// was secured.
func CheckInCluster(image *metadata.Image, node int32, c *config.Config, jaas config.JAASFile, isEmpty bool) (fewest []Reduction, err error) {
	all := StoredIn(image, node)
	stored := Stored{List: all.List, GrantsAnonymous: all.GrantsAnonymous, Denied: all.Denied, JAASFile: jaas} // see Feature
	next, denied := Of(c, stored), denialsOf(c, stored)
	// Where no state is registered, ACLs are the only sign of an authorizer. They do not show a dry run.
	unknown := State{HasAuthorizer: hasACLs(image) && c.Broker().Authorization.ClassName == ""}
	if own := image.Broker(node); own != nil && len(own.Endpoints) > 0 {
		before, compared := registered(own, c.Broker().Listeners, unknown, next)
		return compare(before, compared, denied, "at its last registration")
	}
	others := slices.DeleteFunc(slices.Clone(image.Brokers()), func(b *metadata.Broker) bool { return len(b.Endpoints) == 0 })
	if slices.ContainsFunc(others, func(b *metadata.Broker) bool { return !b.Fenced }) {
		others = slices.DeleteFunc(others, func(b *metadata.Broker) bool { return b.Fenced })
	}
	// ZooKeeper forgets the brokers that are down. Elsewhere, an empty broker without others begins a new or a restored cluster.
	if len(others) == 0 && (!isEmpty || c.Broker().ZooKeeper.Connect != "") {
		return compare(unknown, next, denied, "the cluster's ACLs ask for")
	}
	for _, other := range others {
		before, compared := registered(other, c.Broker().Listeners, unknown, next)
		for i := range before.Listeners {
			before.Listeners[i].Port = 0 // a port may have another use on this machine
		}
		// A broker with data has served before, perhaps with a listener that only it has. While it has as many logins as the other
		// broker, such a listener has replaced none, and must not stop a migration.
		if !isEmpty && compared.countLogins() >= before.countLogins() {
			compared.Listeners = slices.DeleteFunc(slices.Clone(compared.Listeners), func(l Listener) bool { return len(before.replacedBy(l)) == 0 })
		}
		found, rejection := compare(before, compared, denied, fmt.Sprintf("broker %d has", other.ID))
		if len(found) == 0 {
			return nil, nil
		}
		isBetter := err != nil && (rejection == nil || len(found) < len(fewest))
		if fewest == nil || isBetter {
			fewest, err = found, rejection
		}
	}
	return fewest, err
}

func hasACLs(image *metadata.Image) bool {
	for range image.ACLs() {
		return true
	}
	return false
}

// registered returns the state in a broker's registration, and the part of next that can be compared with it. If there is none, it
// adds to unknown what the endpoints show. That is only a part: SSL may not have asked for a certificate, SASL may have been
// optional, and not each listener is advertised.
func registered(b *metadata.Broker, own config.Listeners, unknown, next State) (before, compared State) {
	for _, f := range b.Features {
		if text, ok := strings.CutPrefix(f.Name, featurePrefix); ok && json.Unmarshal([]byte(text), &before) == nil {
			return before, next
		}
	}
	before = unknown
	for _, e := range b.Endpoints {
		l := Listener{Name: e.Name, Kind: Kafka, Anonymous: Unlimited}
		if config.SecurityProtocol(e.SecurityProtocol).SASL() {
			l.Anonymous = Rejected
		}
		before.Listeners = append(before.Listeners, l)
	}
	next.Listeners = slices.DeleteFunc(slices.Clone(next.Listeners), func(l Listener) bool {
		configured := own.Find(l.Name)
		return configured == nil || !configured.Advertised
	})
	for i, l := range next.Listeners {
		if own.Find(l.Name).Protocol.SASL() {
			next.Listeners[i].Anonymous = Rejected
		}
	}
	return before, next
}
