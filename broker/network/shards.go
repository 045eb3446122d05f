package network

import (
	"sync"

	"golang.org/x/sys/cpu"
)

// shardCount is the number of parts of a lock or a counter that every request writes. Each part has a cache line of its
// own, so the rate at which a single line would limit a large machine is multiplied by it. See docs/internals/locks.md.
const shardCount = 16

// shard returns the part of such a counter that the connection writes.
func (c *Conn) shard() int { return int(c.id % shardCount) }

// writerGroup counts the goroutines that write responses for the connections of one shard.
type writerGroup struct {
	_ cpu.CacheLinePad
	sync.WaitGroup
}
