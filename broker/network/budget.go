package network

import "github.com/barnabas-broker/barnabas/protocol"

// MaxRepeated is the response size, in bytes, above which duplicate items in a request are no longer served.
const MaxRepeated = 1 << 20

// ErrRepeated is the error for a duplicate item in a request whose response has already grown past MaxRepeated.
var ErrRepeated error = protocol.Errorf(protocol.ErrInvalidRequest, "Duplicate item in the request; the response is already large.")

// ResponseBudget tracks how much a response has cost so far. A small request can name the same large item many times. Like Apache
// Kafka, the broker serves each duplicate, but only until the response becomes large. The zero value is ready to use. A
// ResponseBudget is not safe for concurrent use.
type ResponseBudget struct {
	spent int
	named map[any]struct{}
}

// Spend counts bytes of the response, or work that costs about as much.
func (b *ResponseBudget) Spend(bytes int) { b.spent += bytes }

// Full reports whether the response has grown past MaxRepeated.
func (b *ResponseBudget) Full() bool { return b.spent > MaxRepeated }

// Rejects records that the request names an item, which must be a comparable value. It reports whether to reject the item
// with ErrRepeated, which is the case if the request has named it before and the response has grown past MaxRepeated.
func (b *ResponseBudget) Rejects(thing any) bool {
	if _, again := b.named[thing]; again {
		return b.Full()
	}
	if b.named == nil {
		b.named = make(map[any]struct{})
	}
	b.named[thing] = struct{}{}
	return false
}
