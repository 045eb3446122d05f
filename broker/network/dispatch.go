package network

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/fault"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// dispatch parses one frame, checks it and passes it to the handler. If the response to an [API.Repeatable] request is dropped for lack of
// memory, dispatch waits for that memory and starts the request again. If dispatch returns an error, the connection is closed; see
// closeOnBadFrame.
func (c *Conn) dispatch(frame []byte) error {
	missingBytes, err := c.startRequest(frame, 0)
	for missingBytes > 0 {
		missingBytes, err = c.startRequest(frame, missingBytes+missingBytes/8) // the response may grow during the wait
	}
	c.isHandling = false
	c.handlerMemory.Release()
	c.handlerMemory = WorkMemory{}
	return err
}

// startRequest makes one attempt to handle a frame. If the response is dropped for lack of memory and the request must be repeated,
// missingBytes is the size of that response. Otherwise it is 0.
//
// responseBytes is 0 in the first attempt. A later attempt begins by waiting for responseBytes of memory for the response.
func (c *Conn) startRequest(frame []byte, responseBytes int) (missingBytes int, _ error) {
	h, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return 0, badFrame("%v (key %d, version %d, correlation id %d)", err, h.Key, h.Version, h.CorrelationID)
	}
	if string(h.ClientID) != c.clientID {
		c.clientID = string(h.ClientID)
	}
	a := c.handler.API(h.Key)
	// ApiVersions reaches the handler in any version, because its error response tells the client which versions are supported.
	if a == nil || (!a.Serves(h.Version) && h.Key != protocol.KeyAPIVersions) {
		return 0, &badFrameError{step: protocol.APIName(h.Key), code: protocol.ErrUnsupportedVersion,
			reason: fmt.Sprintf("%s version %d is not supported", protocol.APIName(h.Key), h.Version)}
	}
	r := requests.Get().(*Request)
	r.Conn, r.API, r.Session = c, a, c.session.Load()
	r.Key = h.Key
	r.Version = h.Version
	r.CorrelationID = h.CorrelationID
	r.ClientID = c.clientID
	r.Body = frame[h.BodyPos:]
	r.OmittedBatches, r.OmittedBytes = c.omitted, c.omittedBytes
	r.Outcome.RequestBytes = len(frame) + c.omittedBytes
	r.Arrived = c.arrivedAt
	r.Received = c.readAt
	if c.server.timeEach.Load() {
		r.Received = time.Now() // the request's time must not include the handling of earlier requests from the same read
	}
	if err := r.prepare(responseBytes); err != nil {
		r.discardUnhandled()
		return 0, err
	}
	c.lastAPI = a
	c.isHandling = true
	c.server.Metrics.countStart(r)
	// The handler may respond at any time, and r is then reused. So we must not use r after the handler has been called.
	if a.Repeatable {
		return c.handleRepeatable(r), nil
	}
	c.handler.Handle(r)
	return 0, c.checkStall()
}

// prepare reserves the memory of a request, decodes it, and appends it to the connection's queue.
func (r *Request) prepare(responseBytes int) error {
	if responseBytes > 0 {
		if err := r.awaitResponseMemory(responseBytes); err != nil {
			return err
		}
	}
	if !r.API.OwnDecoder {
		err := r.decode()
		if errors.Is(err, net.ErrClosed) {
			return err
		}
		if err != nil {
			r.Conn.reportFault(err)
			return &badFrameError{step: r.API.Name, reason: fmt.Sprintf("%s version %d cannot be decoded: %v", r.API.Name, r.Version, err)}
		}
	}
	if err := r.Conn.checkStall(); err != nil { // decode may have waited for memory
		return err
	}
	return r.Conn.enqueue(r)
}

// discardUnhandled is for a request that was never passed to the handler. It releases the request's memory, and returns the request to the
// pool.
func (r *Request) discardUnhandled() {
	r.admitted.Release()
	r.releaseReservation()
	r.reset()
	requests.Put(r)
}

// decode checks the body against its schema, waits for the memory that the request will need, and decodes a copy of the body
// with kmsg. Because it is a copy, the message does not refer to the connection's buffer.
func (r *Request) decode() (err error) {
	defer fault.Recover(&err)
	// A few bytes of a request can decode into large structs. Check estimates that memory without decoding, so that we can reject the
	// request, or wait for the memory, before anything is allocated.
	estimate, err := schema.Check(r.Key, r.Version, r.Body, schema.Limits{MemoryBytes: r.Conn.server.Memory.DecodeLimit()})
	if err != nil {
		return err
	}
	if err := r.CheckRepeated(estimate.RepeatedBytes); err != nil {
		return err
	}
	memory := int64(estimate.MemoryBytes + len(r.Body))
	work, err := r.workMemory(memory, estimate.Elements)
	if err != nil {
		return err
	}
	if err := r.awaitEstimatedResponse(len(r.Body), estimate.Elements); err != nil {
		return err
	}
	if memory > MaxUnreservedBytes {
		r.Conn.awaitQueueRoom() // a client that does not read its responses must not hold memory while it waits
		pool := clientWork
		if r.isBetweenNodes() {
			pool = nodeWork
		}
		r.admitted = r.acquireMemory(pool, work)
	}
	r.Msg = protocol.RequestForKey(r.Key)
	if r.Msg == nil {
		return errors.New("no decoder")
	}
	r.Msg.SetVersion(r.Version)
	return r.Msg.ReadFrom(append([]byte(nil), r.Body...))
}

// mayTake reports whether a single request may take that much memory until it has its response.
func (r *Request) mayTake(bytes int64) bool {
	s := r.Conn.server
	return bytes <= s.maxWorkBytes || (bytes <= s.maxNodeWorkBytes && r.isBetweenNodes())
}

// workMemory estimates how much memory a request needs from decoding until its response. It returns an error if the estimate exceeds the
// server's limit for one request, or is out of proportion to the size of the request; see maxWork.
func (r *Request) workMemory(decodedBytes int64, elements int) (int64, error) {
	work := decodedBytes + elementMemory*int64(elements)
	if !r.mayTake(work) {
		return 0, fmt.Errorf("handling %d elements would take about %d MiB", elements, work>>20)
	}
	if work > max(maxWork, maxWork>>20*int64(len(r.Body))) {
		return 0, fmt.Errorf("the request has too many elements for its size: %d elements in %d bytes", elements, len(r.Body))
	}
	return work, nil
}

// ReserveElements is for the handler of an [API.OwnDecoder] API. It waits for the memory to process a request and to build its response.
// elements is the number of array elements in the request, and nameBytes is the total size of the names in it. ReserveElements returns an
// error if the request needs too much memory, or if the connection ends.
//
// isReserved is false for a small request, which needs no reservation in [Server.Memory]. The reservation is released as soon as the
// handler returns. Otherwise a request that waits for followers would keep memory that other requests need.
func (r *Request) ReserveElements(elements, nameBytes int) (isReserved bool, _ error) {
	if int64(nameBytes)+int64(elements)*elementResponseBytes <= bufferSize {
		return false, nil
	}
	work, err := r.workMemory(2*int64(nameBytes), elements) // each name is stored twice: decoded, and in the response
	if err != nil {
		return false, err
	}
	if err := r.awaitEstimatedResponse(nameBytes, elements); err != nil {
		return false, err
	}
	r.Conn.handlerMemory = r.acquireMemory(clientWork, work)
	return true, nil
}

// maxRepeatedNames is the limit that CheckRepeated applies to small requests, in bytes.
const maxRepeatedNames = 16 << 20

// CheckRepeated returns an error if a request combines very long names with very many elements, such as a long topic name
// with many partitions. The argument is the size that the names would have if each were repeated for all its elements; see
// [schema.Repeated]. A request of one megabyte could otherwise produce gigabytes of error messages and audit events.
func (r *Request) CheckRepeated(bytes int) error {
	if bytes > max(maxRepeatedNames, 4*len(r.Body)) {
		return fmt.Errorf("its long names would take %d MiB if they were repeated for each of their elements", bytes>>20)
	}
	return nil
}

// elementMemory is roughly the memory that one array element of a request takes until the request has its response. A few bytes
// that name a partition, a group or a resource become a struct, an entry of an index, and a part of the response.
const elementMemory = 256

// maxWork limits the estimate of workMemory for a request of up to 1 MiB. For larger requests the limit grows in proportion to their size.
// The limit stops requests that consist of very many, almost empty elements. A request stays below the limit if each of its elements
// holds at least a name of three characters, or a partition number.
const maxWork = 64 << 20

// MaxUnreservedBytes is how much memory a request may use without reserving it from the pool. The total of this unreserved memory is still bounded,
// because the number of requests in flight is limited.
const MaxUnreservedBytes = 16 << 10
