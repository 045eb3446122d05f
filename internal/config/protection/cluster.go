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

// Feature returns the entry with which a broker's registration carries the state of its file. It leaves out the dynamic settings,
// which change without a registration, and which a new broker cannot have yet.
func Feature(c *config.Config) metadata.FeatureRange {
	static, _ := c.WithDynamic(nil, nil)
	text, _ := json.Marshal(Of(static, Stored{})) // no field can fail
	return metadata.FeatureRange{Name: featurePrefix + string(text), Max: 1}
}

// CheckInCluster is [Check] for a broker whose data directories have no state. It compares the broker with its own last
// registration. A broker without one that isEmpty is new, and needs the protection of one of the others: they differ during a
// rolling change. Fenced brokers count only if all are fenced, because one may have been retired before the cluster was secured.
func CheckInCluster(image *metadata.Image, node int32, c *config.Config, isEmpty bool) (fewest []Reduction, err error) {
	next := Of(c, Stored{GrantsAnonymous: StoredIn(image, node).GrantsAnonymous})
	if own := image.Broker(node); own != nil && len(own.Endpoints) > 0 {
		before, compared, _ := registered(own, c.Broker().Listeners, next)
		return Check(before, compared, "at its last registration")
	}
	if !isEmpty {
		return nil, nil
	}
	isAnyLive := slices.ContainsFunc(image.Brokers(), func(b *metadata.Broker) bool { return !b.Fenced && len(b.Endpoints) > 0 })
	for _, other := range image.Brokers() {
		if len(other.Endpoints) == 0 || (other.Fenced && isAnyLive) {
			continue
		}
		before, compared, isComplete := registered(other, c.Broker().Listeners, next)
		if !isComplete { // ACLs are the only sign of an authorizer, and do not show a dry run
			before.HasAuthorizer = hasACLs(image) && c.Broker().Authorization.ClassName == ""
		}
		for i := range before.Listeners {
			before.Listeners[i].Port = 0 // a port may have another use on this machine
		}
		found, rejection := Check(before, compared, fmt.Sprintf("broker %d has", other.ID))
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

// registered returns the state in a broker's registration, and the part of next that can be compared with it. If there is none, the
// endpoints show a part: SSL may not have asked for a certificate, SASL may have been optional, and not each listener is advertised.
func registered(b *metadata.Broker, own config.Listeners, next State) (before, compared State, isComplete bool) {
	for _, f := range b.Features {
		if text, ok := strings.CutPrefix(f.Name, featurePrefix); ok && json.Unmarshal([]byte(text), &before) == nil {
			return before, next, true
		}
	}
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
	return before, next, false
}
