package request

import (
	"encoding/binary"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ElementWriter encodes a response element by element, so that a long response is never in memory as structs. It works only for responses
// that consist of a throttle time and one list.
type ElementWriter struct {
	r        *network.Request
	flexible bool
	throttle int    // position of the throttle time in r.Encoded
	one      []byte // a reused buffer for the response that Add encodes
	err      error  // the error of the first element that could not be encoded
}

// BeginElements begins the response to r, which will have count elements.
func BeginElements(r *network.Request, flexible bool, count int) *ElementWriter {
	w := &ElementWriter{r: r, flexible: flexible}
	b := r.BeginResponse(w.flexible)
	w.throttle = len(b)
	// The throttle time is known only at the end, so Reply fills in these bytes.
	b = append(b, 0, 0, 0, 0)
	if w.flexible {
		b = binary.AppendUvarint(b, uint64(count)+1)
	} else {
		b = binary.BigEndian.AppendUint32(b, uint32(count))
	}
	r.Encoded = b
	return w
}

// Add takes a response whose list has exactly one element, and appends that element to the response being written. It charges the
// element's bytes to the request; see [network.Request.Charge].
func (w *ElementWriter) Add(resp kmsg.Response) {
	if w.err != nil {
		return
	}
	w.one, w.err = protocol.AppendResponse(w.one[:0], resp)
	if w.err != nil {
		return
	}
	// Cut the element out of the encoded response. It follows the throttle time (4 bytes) and the length of the list (4 bytes). In a
	// flexible version, the length takes 1 byte, and the response ends with 1 byte for its empty tagged fields.
	element := w.one[4+4:]
	if w.flexible {
		element = w.one[4+1 : len(w.one)-1]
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
