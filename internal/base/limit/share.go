package limit

import "github.com/barnabas-broker/barnabas/internal/base/mempool"

// Priority says how much harm it would do to reject a client's request for memory. The higher the priority, the more memory the client may
// take: with the value 6, [Share] grants it 6/8 of the memory that other clients are not using.
type Priority int64

// The priorities. A client that has used up its share at one of them still has room at the next.
const (
	CanWait     Priority = 4 // after a rejection the work waits, or uses less memory
	CannotWait  Priority = 6 // after a rejection a request fails
	Established Priority = 7 // after a rejection something fails that has worked so far, such as an existing group that grows
)

// Share returns how many bytes of a pool one client may use: p eighths of what the other clients leave free. For example, if the
// pool has 100 MB and the others use 20 MB, a client with priority CanWait may use 40 MB. So a client always leaves something for
// the others, and the client that uses the most is the first to be rejected. The result is negative if the others use more than
// poolBytes.
func Share(poolBytes, othersBytes int64, p Priority) int64 {
	left := poolBytes - othersBytes
	return left/8*int64(p) + left%8*int64(p)/8 // in two steps, so that no size overflows
}

// Pool counts the memory of each client, and limits it by [Share]. It is not safe for concurrent use: the struct that contains it
// must guard it with a lock.
type Pool struct {
	Memory *mempool.Account // supplies the size of the pool, and counts the bytes of all clients together

	totalBytes int64            // Invariant: the sum of held
	held       map[Client]int64 // bytes per client; clients with none are removed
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
