package network

import (
	"net"
	"reflect"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A large response reserves [responseMemory] in two steps.
//
//  1. Before a request is decoded, it waits for the size that its own bytes and elements suggest.
//  2. Before the response is encoded, the reservation changes to the response's size. This step cannot wait, because any
//     goroutine may respond, and the response would stay in memory. Without room the response is dropped. A request of an
//     [API.Repeatable] API then begins again at step 1, with the size known. Any other request loses its connection.
//
// A handler that encodes its response itself takes step 2 after that. A small response takes neither step, so unread
// responses never delay heartbeats, commits, or ordinary produces and fetches.
//
// A request waits for response memory, then for [Server.Memory], then for a build permit, and never in another order.

const (
	// tinyResponse is the size up to which a response never reserves memory.
	tinyResponse = 1 << 10
	// elementResponseBytes is about how many bytes a response has for each array element of its request, without names.
	elementResponseBytes = 48
)

// fitsBuffer reports whether size bytes fit the buffer that the connection can get for its output.
func (c *Conn) fitsBuffer(size int) bool {
	return size <= smallBufferSize || (size <= bufferSize && !c.server.buffers.isExhausted(c.shard()))
}

// isSmallResponse reports whether a response needs no reservation. Pipelined requests can have many responses in memory, so
// the earlier ones count too.
func (c *Conn) isSmallResponse(size int) bool {
	if size <= tinyResponse {
		return true
	}
	if !c.fitsBuffer(size) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held <= bufferSize
}

func (r *Request) newReservation() *responseReservation {
	return &responseReservation{memory: r.Conn.server.responses, client: r.Session.Client(), conn: r.Conn}
}

// awaitEstimatedResponse is step 1 for a response that may repeat nameBytes of its request. Requests between nodes skip it,
// because the requests that hold the memory may be waiting for them.
func (r *Request) awaitEstimatedResponse(nameBytes, elements int) error {
	size := nameBytes + elementResponseBytes*elements
	if size <= bufferSize || r.reserved != nil {
		return nil
	}
	if r.isBetweenNodes() {
		return nil
	}
	return r.awaitResponseMemory(size)
}

// awaitResponseMemory waits until size bytes are reserved for the response. It returns net.ErrClosed if the connection ends
// first. Only the reading goroutine calls it.
func (r *Request) awaitResponseMemory(size int) error {
	c := r.Conn
	c.awaitQueueRoom()
	if err := c.flush(); err != nil { // earlier responses may hold the memory
		return net.ErrClosed
	}
	r.reserved = r.newReservation()
	ready := r.reserved.request(int64(size))
	if ready == nil {
		return nil
	}
	defer r.noteQueued(time.Now())
	check := time.NewTicker(disconnectCheckInterval)
	defer check.Stop()
	for !c.isClosed() {
		select {
		case <-ready:
			r.Received = time.Now() // the wait counts neither against the request's timeout nor against a quota
			return nil
		case <-c.server.ctx.Done():
			return net.ErrClosed
		case <-check.C:
		}
		if r.Key != protocol.KeyProduce && c.hasClientDisconnected() { // as in awaitEarlierRequests
			return net.ErrClosed
		}
	}
	return net.ErrClosed
}

// resizeReservation is step 2, for an encoded response of size bytes. If it reports false, the caller must call dropResponse.
func (r *Request) resizeReservation(size int) bool {
	if len(r.Attachments) == 0 {
		size -= int(r.converted) // the records are part of the encoded bytes, and are counted already
	}
	if r.Exempt || r.ByFollower || r.Conn.isSmallResponse(size) {
		r.releaseReservation()
		return true
	}
	if r.reserved == nil {
		r.reserved = r.newReservation()
	}
	if r.build != nil {
		return r.reserved.resize(int64(size), limit.CanWait)
	}
	return r.reserved.resize(int64(size), limit.CannotWait)
}

func (r *Request) releaseReservation() {
	r.reserved.release()
	r.reserved = nil
}

// dropResponse ends a request for whose response of size bytes there is no memory.
func (r *Request) dropResponse(size int) {
	r.DropResponse()
	r.Encoded, r.intercept = nil, nil
	if r.build != nil && r.build.missingBytes.CompareAndSwap(0, int64(size)) {
		r.ReplyNothing()
		return
	}
	r.Conn.reportUnread("unread responses leave no memory for its next response", int64(size))
	r.Conn.closeAfterEarlierResponses(r)
}

// countResponse counts the memory of a complete response, which has held bytes in memory. If it reports false, the caller
// must call dropResponse.
func (r *Request) countResponse(held int) bool {
	if held <= tinyResponse && r.reserved == nil {
		return true
	}
	size := len(r.Encoded)
	if size > bufferSize {
		size = cap(r.Encoded) // the output takes this buffer over
	}
	if !r.resizeReservation(size) {
		return false
	}
	if r.reserved != nil {
		r.reserved.builtAt.Store(r.Conn.server.coarseNow.Load())
		held -= len(r.Encoded)
	}
	if held > bufferSize && !r.Exempt && !r.ByFollower {
		r.HoldConverted(max(r.converted, int64(held)))
	}
	return true
}

// encodedSizeBound returns a size that the encoding of a message does not exceed in any version, unless the message has
// unknown tagged fields. It allocates nothing.
func encodedSizeBound(v reflect.Value) int {
	const lengthBytes = 4
	switch v.Kind() {
	case reflect.String:
		return lengthBytes + v.Len()
	case reflect.Pointer:
		if v.IsNil() {
			return lengthBytes
		}
		return encodedSizeBound(v.Elem())
	case reflect.Struct:
		size := 1 // the number of tagged fields
		for i := range v.NumField() {
			size += encodedSizeBound(v.Field(i))
		}
		return size
	case reflect.Slice:
		if v.Len() > 0 && v.Index(0).Kind() <= reflect.Array { // numbers and ids
			return lengthBytes + v.Len()*encodedSizeBound(v.Index(0))
		}
		size := lengthBytes
		for i := range v.Len() {
			size += encodedSizeBound(v.Index(i))
		}
		return size
	case reflect.Map: // the unknown tagged fields; this leaves room for the tags and sizes of known ones
		return lengthBytes
	default:
		return int(v.Type().Size())
	}
}
