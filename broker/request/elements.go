package request

import (
	"encoding/binary"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ElementWriter encodes a response element by element, so that a long response is never in
// memory as structs. It serves responses that consist of a throttle time and one list.
type ElementWriter struct {
	r        *network.Request
	flexible bool
	throttle int // position of the throttle time in r.Encoded
	one      []byte
	err      error // of the first element that could not be encoded
}

// BeginElements begins the response to r, which will have count elements.
func BeginElements(r *network.Request, flexible bool, count int) *ElementWriter {
	w := &ElementWriter{r: r, flexible: flexible}
	b := r.BeginResponse(w.flexible)
	w.throttle = len(b)
	b = append(b, 0, 0, 0, 0)
	if w.flexible {
		b = binary.AppendUvarint(b, uint64(count)+1)
	} else {
		b = binary.BigEndian.AppendUint32(b, uint32(count))
	}
	r.Encoded = b
	return w
}

// Add takes a response whose list has exactly one element, and appends that element to the response being written. It
// charges the element to the request's budget.
func (w *ElementWriter) Add(resp kmsg.Response) {
	if w.err != nil {
		return
	}
	w.one, w.err = protocol.AppendResponse(w.one[:0], resp)
	if w.err != nil {
		return
	}
	element := w.one[4+4:] // after the throttle time and the length of the list
	if w.flexible {
		element = w.one[4+1 : len(w.one)-1] // and before the tagged fields
	}
	w.r.Encoded = append(w.r.Encoded, element...)
	w.r.CountCodes(resp)
	w.r.Charge(len(element))
}

// Reply sends the response, or an error if one of its elements could not be encoded.
func (w *ElementWriter) Reply() {
	if w.err != nil {
		w.r.ReplyUnencodable(w.err)
		return
	}
	if w.flexible {
		w.r.Encoded = append(w.r.Encoded, 0)
	}
	binary.BigEndian.PutUint32(w.r.Encoded[w.throttle:], uint32(ThrottleMs(w.r)))
	w.r.ReplyEncoded()
}
