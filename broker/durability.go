package broker

import (
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const durableKey = "barnabas.durable"

// stateTopics hold state that belongs to the records of other topics: their transactions, the offsets of their consumers, and their
// schemas. That state must be as durable as the records. For example, if a power cut kept the records of a transaction and lost its entry
// in __transaction_state, no coordinator would ever end the transaction.
//
// The broker's barnabas.durable may be "off" or "auto" while single topics have a higher value. So if the key is not set on a state
// topic, the topic gets the broker's value or the highest value that is set on any topic, whichever is higher. That value applies to
// every write to the state topic, even if the write concerns no durable topic. We cannot sync only the writes that do concern one,
// because followers would have to do the same. They do not decode the records that they copy, so they cannot tell the writes apart.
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

// updateHighestDurability updates Broker.highestDurability after a metadata change, and reports whether the value has changed. It scans
// all topics only if d changes barnabas.durable for some topic.
func (b *Broker) updateHighestDurability(d *metadata.Delta) (changed bool) {
	if !slices.ContainsFunc(d.Configs, func(r metadata.ConfigResource) bool {
		return r.Type == metadata.TopicResource && d.Before.Config(r.Type, r.Name)[durableKey] != d.After.Config(r.Type, r.Name)[durableKey]
	}) {
		return false
	}
	highest := log.DurableOff
	for _, topic := range d.After.ConfigNames(metadata.TopicResource) {
		overrides := d.After.Config(metadata.TopicResource, topic)
		// A setting on the schemas topic is ignored here. Schemas do not depend on transactions or committed offsets, so a durable
		// schemas topic is no reason to make the other state topics durable.
		if _, isSet := overrides[durableKey]; isSet && topic != metadata.SchemasTopic {
			highest = max(highest, b.Config().TopicDurability(overrides))
		}
	}
	return b.highestDurability.Swap(uint32(highest)) != uint32(highest)
}
