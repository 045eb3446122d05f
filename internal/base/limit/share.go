package limit

import "github.com/barnabas-broker/barnabas/internal/base/mempool"

// Priority says how much a rejection would hurt. Its value is the share in eighths.
type Priority int64

// The priorities. A client that has used up its share at one of them still has room at the next.
const (
	CanWait     Priority = 4 // the work waits, or does with less
	CannotWait  Priority = 6 // a request fails
	Established Priority = 7 // something fails that has worked so far, such as a group that grows
)

// Share returns how many bytes of a pool one client may hold: a fixed part of what the other clients leave. So a client always
// leaves something for the others, and the one that holds the most is the first to get nothing. The result is negative if
// the others hold more than the pool has.
func Share(poolBytes, othersBytes int64, p Priority) int64 {
	left := poolBytes - othersBytes
	return left/8*int64(p) + left%8*int64(p)/8 // in two steps, so that no size overflows
}

// Pool counts the memory of each client, and applies [Share]. The lock of its owner guards it.
type Pool struct {
	Memory *mempool.Account // has the limit, and counts all clients

	totalBytes int64            // Invariant: the sum of held
	held       map[Client]int64 // without zeros
}

// HasRoom reports whether the client may hold that many more bytes.
func (p *Pool) HasRoom(client Client, bytes int64, priority Priority) bool {
	own := p.held[client]
	return bytes <= 0 || own+bytes <= Share(p.Memory.Limit(), p.totalBytes-own, priority)
}

// Add counts more bytes for the client, or fewer if the number is negative. It always succeeds.
func (p *Pool) Add(client Client, bytes int64) {
	if p.held == nil {
		p.held = map[Client]int64{}
	}
	p.totalBytes += bytes
	p.Memory.Add(bytes)
	addOrDelete(p.held, client, bytes)
}

// Held returns the bytes of all clients.
func (p *Pool) Held() int64 { return p.totalBytes }

// HeldBy returns the bytes of one client.
func (p *Pool) HeldBy(client Client) int64 { return p.held[client] }
