package network

import (
	"sync"

	"golang.org/x/sys/cpu"
)

// shardCount is the number of shards of a lock or a counter that every request writes. If all CPUs of a large machine wrote the same cache
// line, that line would limit the rate of requests. So each shard has a cache line of its own, and each connection writes one shard. See
// docs/internals/locks.md.
const shardCount = 16

// shard returns the index of the shard that this connection writes.
func (c *Conn) shard() int { return int(c.id % shardCount) }

// writerGroup counts the goroutines that write responses for the connections of one shard.
type writerGroup struct {
	_ cpu.CacheLinePad
	sync.WaitGroup
}
