package roundtrips

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *cluster) recordFor(topic string, partition int32) *kmsg.ProduceRequest {
	req := fixture.ProduceRequestOf(topic, fixture.OneRecord(c.t, "k", "v"))
	req.Topics[0].Partitions[0].Partition = partition
	return req
}

func TestNewTopic(t *testing.T) {
	atEachDistance(t, func(c *cluster) {
		brokers := c.dialAll()
		controller := c.nodes[1].Store().Image().ControllerID()
		other := controller%3 + 1
		create := func(broker int32) string {
			topic := c.nameAt(1)
			brokers[broker].call(creationOf(topic, spread(3)))
			return topic
		}
		write := func(topic string) {
			req := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
			for _, p := range brokers[other].call(req).(*kmsg.MetadataResponse).Topics[0].Partitions {
				brokers[p.Leader].send(c.recordFor(topic, p.Partition))
			}
			for _, broker := range brokers {
				broker.await()
			}
		}
		check := func(what string, limit float64, conversation func()) {
			c.expect(what, c.least(func() float64 { return c.count(conversation) }), limit)
		}
		check("created at the controller", 2, func() { create(controller) })
		check("created at another broker", 3, func() { create(other) })
		check("first records", 3, func() { write(create(controller)) })
		check("first records, created by Metadata at another broker", 4, func() { write(c.nameAt(1)) })

		// The entry takes 2.5 round trips to one node, so the notice of its commit arrives there first.
		check("created with a late entry", 4, func() {
			c.links.extra[controller][other].Store(int64(2 * c.roundTrip))
			time.AfterFunc(c.roundTrip/2, func() { c.links.extra[controller][other].Store(0) })
			create(controller)
		})
	})
}
