package broker

import (
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const durableKey = "barnabas.durable"

// stateTopics hold state that belongs to the records of other topics: their transactions, the positions of their readers,
// and their schemas. A topic's records are only as durable as that state. After a power cut that keeps the records of a
// transaction and loses its entry in __transaction_state, no coordinator would ever end the transaction.
//
// So a state topic without its own barnabas.durable gets the highest value of any topic. The rule is by topic and not by
// write, because followers have to sync too and do not decode what they copy.
var stateTopics = []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic, metadata.SchemasTopic}

// durabilityOf returns the value of barnabas.durable that holds for a topic. It may be called from any goroutine.
func (b *Broker) durabilityOf(image *metadata.Image, topic string) log.Durability {
	overrides := image.Config(metadata.TopicResource, topic)
	durable := b.Config().TopicDurability(overrides)
	if _, isSet := overrides[durableKey]; isSet || !slices.Contains(stateTopics, topic) {
		return durable
	}
	return max(durable, log.Durability(b.highestDurability.Load()))
}

// updateHighestDurability brings Broker.highestDurability up to date with a metadata change, and reports whether it has
// changed. It looks at all topics only if the change touches barnabas.durable of one.
func (b *Broker) updateHighestDurability(d *metadata.Delta) (changed bool) {
	if !slices.ContainsFunc(d.Configs, func(r metadata.ConfigResource) bool {
		return r.Type == metadata.TopicResource && d.Before.Config(r.Type, r.Name)[durableKey] != d.After.Config(r.Type, r.Name)[durableKey]
	}) {
		return false
	}
	highest := log.DurableOff
	for _, topic := range d.After.ConfigNames(metadata.TopicResource) {
		overrides := d.After.Config(metadata.TopicResource, topic)
		// The other state topics hold nothing that belongs to schemas.
		if _, isSet := overrides[durableKey]; isSet && topic != metadata.SchemasTopic {
			highest = max(highest, b.Config().TopicDurability(overrides))
		}
	}
	return b.highestDurability.Swap(uint32(highest)) != uint32(highest)
}
