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
//  1. Before the request is decoded, it waits until an estimate of the response's size is reserved (awaitEstimatedResponse).
//  2. Before the response is encoded, the reservation changes to the real size. This step must not wait, because it can run in any
//     goroutine, and because the data of the response is in memory already. If there is no room, the response is dropped. A request
//     of an [API.Repeatable] API then begins again at step 1, with the real size. For any other request the connection is closed.
//
// If a handler encodes its response itself, step 2 comes after the encoding. A small response skips both steps, so unread responses
// never delay heartbeats, commits, or ordinary produces and fetches.
//
// A request always waits in this order: for response memory, then for [Server.Memory], then for a build permit (see buildPermits). With
// different orders, two requests could each hold the resource that the other one waits for.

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

// isSmallResponse reports whether a response needs no reservation. With pipelined requests, many small responses can pile up in memory. So
// if the connection's earlier responses hold more than bufferSize, only a tiny response counts as small.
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

// awaitEstimatedResponse performs step 1 above. It estimates the size of the response from the request's number of array elements, and from
// nameBytes, the bytes of the request that the response may repeat. A request between nodes skips this step. Otherwise it could wait for
// the memory of a client's request which in turn waits for it.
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
	if err := c.flush(); err != nil { // the memory that we wait for may be held by our own unsent responses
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
		if r.Key != protocol.KeyProduce && c.hasClientDisconnected() { // a producer with acks=0 may disconnect, and its records must still be stored
			return net.ErrClosed
		}
	}
	return net.ErrClosed
}

// resizeReservation performs step 2 above, for an encoded response of size bytes. If it returns false, the caller must call dropResponse.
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
	// A repeatable request can wait and run again after a failure. Any other request would lose its connection, so it may use a larger
	// share of the pool.
	if r.build != nil {
		return r.reserved.resize(int64(size), limit.CanWait)
	}
	return r.reserved.resize(int64(size), limit.CannotWait)
}

func (r *Request) releaseReservation() {
	r.reserved.release()
	r.reserved = nil
}

// dropResponse ends a request because there is no memory for its response of size bytes. If the request is repeatable and its handler is
// still running, nothing is sent, and dispatch starts the request again. Otherwise the connection is closed after the earlier responses.
func (r *Request) dropResponse(size int) {
	r.ClearResponse()
	r.Encoded, r.intercept = nil, nil
	if r.build != nil && r.build.missingBytes.CompareAndSwap(0, int64(size)) {
		r.ReplyNothing()
		return
	}
	r.Conn.reportUnread("unread responses leave no memory for its next response", int64(size))
	r.Conn.closeAfterEarlierResponses(r)
}

// countResponse reserves the memory of a complete response. held is how many bytes of the response are in memory; see heldBytes. The
// encoded bytes count in responseMemory, and large attachments in Scratch count in convertedMemory. If countResponse returns false, the
// caller must call dropResponse.
func (r *Request) countResponse(held int) bool {
	if held <= tinyResponse && r.reserved == nil {
		return true
	}
	size := len(r.Encoded)
	if size > bufferSize {
		size = cap(r.Encoded) // outputBuffer.add may keep this whole buffer instead of copying it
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

// encodedSizeBound returns an upper bound on the encoded size of a message in any version. The bound does not hold if the message has
// unknown tagged fields. encodedSizeBound allocates nothing.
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
	// The only map in a message holds its unknown tagged fields. The bytes that we count for it leave room for the tags and sizes of the
	// known tagged fields.
	case reflect.Map:
		return lengthBytes
	default:
		return int(v.Type().Size())
	}
}
