package broker

import (
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/stall"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// busyPercent is the use of the processors from which a broker is short of CPU.
const busyPercent = 80

// streamCompression implements replication.StreamCompression.
type streamCompression struct {
	b          *Broker
	memory     *mempool.Account
	histories  int // that fit if the memory is free
	processors stall.Processors
}

func newStreamCompression(b *Broker) *streamCompression {
	memory := b.Memory.Open(mempool.Caches)
	b.Memory.OnTick(func() { memory.Set(b.Replicas.StreamHistories() * compress.HistoryBytes) })
	// The histories use only a third of the size of a cache, because a follower cannot drop those that it has granted.
	return &streamCompression{b: b, memory: memory, histories: int(memory.Max() / 3 / compress.HistoryBytes)}
}

// isInOtherRack reports false if a rack is unknown.
func (c *streamCompression) isInOtherRack(other *metadata.Broker) bool {
	own := c.b.Config().Broker().Rack
	isKnown := own != "" && other != nil && other.Rack != ""
	return isKnown && other.Rack != own
}

func (c *streamCompression) IsOn(follower int32) bool {
	return c.b.Config().Broker().Replication.CompressesStreams && c.isInOtherRack(c.b.Image().Broker(follower))
}

func (c *streamCompression) Allows(topic protocol.UUID) bool {
	return c.b.Config().MayCompress(c.b.Image(), topic)
}

// Histories divides the pool evenly among the streams with the brokers of other racks.
func (c *streamCompression) Histories(broker int32) (ofStream, ofAll int) {
	image := c.b.Image()
	ofAll = min(c.histories, int(c.memory.Limit()/compress.HistoryBytes))
	if !c.isInOtherRack(image.Broker(broker)) {
		return 0, ofAll
	}
	others := 0
	for _, other := range image.Brokers() {
		if c.isInOtherRack(other) {
			others++
		}
	}
	return c.histories / others / max(1, c.b.Config().Broker().Replication.NumFetchers), ofAll
}

func (c *streamCompression) IsShortOfCPU() bool {
	return !c.b.opts.Env.IsSimulated() && c.processors.BusyPercent() >= busyPercent
}
