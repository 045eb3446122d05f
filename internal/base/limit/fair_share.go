package limit

// FairShare counts the entries of a table that clients can fill, and decides whether a client may add more. The field Max
// sets the limit. The first Max entries are available to any client, even to a single one. Beyond that there is a reserve
// of another Max entries, which a client may use only while it holds at most an eighth of the remaining reserve. So a
// table that one client has filled still has room for hundreds of other clients.
//
// A FairShare holds no entries itself. It must be guarded by the lock that guards the table.
type FairShare[Key comparable] struct {
	Max int

	taken int
	of    map[Key]int // entries per client; clients with none are removed
}

// HasRoom says whether the client may add n entries.
func (p *FairShare[Key]) HasRoom(client Key, n int) bool {
	if n <= 0 || p.taken+n <= p.Max {
		return true
	}
	free := 2*p.Max - p.taken
	return n <= free && p.of[client]+n <= max(1, free/8)
}

// Add counts n more entries of the client, or fewer if n is negative.
func (p *FairShare[Key]) Add(client Key, n int) {
	if p.of == nil {
		p.of = map[Key]int{}
	}
	p.taken += n
	p.of[client] += n
	if p.of[client] == 0 {
		delete(p.of, client)
	}
}

// Take adds an entry if the client has room for it.
func (p *FairShare[Key]) Take(client Key) bool {
	if !p.HasRoom(client, 1) {
		return false
	}
	p.Add(client, 1)
	return true
}

// Len returns how many entries there are.
func (p *FairShare[Key]) Len() int { return p.taken }
