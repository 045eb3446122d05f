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
		create := func(broker int32) string {
			topic := c.nameAt(1)
			brokers[broker].call(creationOf(topic, spread(3)))
			return topic
		}
		write := func(topic string) {
			for id, broker := range brokers {
				broker.send(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
				broker.send(c.recordFor(topic, id-1))
			}
			for _, broker := range brokers {
				broker.await()
			}
		}
		check := func(what string, limit float64, pause time.Duration, conversation func()) {
			c.expect(what, c.least(func() float64 {
				time.Sleep(pause)
				return c.count(conversation)
			}), limit)
		}
		check("created at the controller", 2, 0, func() { create(controller) })
		check("created at another broker", 3, 0, func() { create(controller%3 + 1) })
		check("first records", 7, 3*time.Second, func() { write(create(controller)) })
		check("first records, soon after another topic", 7, 0, func() { write(create(controller)) })
	})
}
