package network

import (
	"context"
	"encoding/binary"
	"reflect"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Request is one request together with its response. It is also the entry in its connection's request queue. The struct is reused as soon
// as the response has moved to the connection's output buffer.
//
// A handler calls exactly one of Reply, ReplyEncoded, ReplyNothing or HangUp. It may do so at once or later, from any goroutine. It must
// not use the request after that call.
type Request struct {
	Conn          *Conn
	API           *API
	Session       *Session // the client's session at the moment when the request started
	Key           int16
	Version       int16
	CorrelationID int32
	ClientID      string
	Arrived       time.Time // the last byte of the request was read at or before this time; never adjusted
	// Received is the time from which the request's timeout and its use of the request-time quota are measured. It is Arrived, or a later
	// time if the server has made the request wait: for earlier requests of the connection, for memory for its response, or for a build
	// permit (see buildPermits). Those waits thus do not count against the client.
	Received     time.Time
	Throttle     time.Duration // set by the handler: how long the client must wait because of its quotas
	Exempt       bool          // set by the handler: the request does not count against the request-time quota
	ByFollower   bool          // set by the handler: a follower sent the request. If ByFollower or Exempt is set, the response reserves no memory
	AuditedToken string        // set by the handler: the id of the delegation token that the request changes

	// Body is the request after its header. It lies in a buffer that is reused when the handler returns, so the handler
	// must copy what it needs later.
	Body []byte
	// OmittedBatches is nil unless a Produce request was too large for the broker's memory; see Conn.readOversized. Body then contains only
	// the header of each batch that did not fit. The map gives the error for each such batch. Its key is the position of the partition in
	// the request, counted from 0 across all topics.
	OmittedBatches map[int]error
	OmittedBytes   int          // how many bytes of those batches were dropped
	Msg            kmsg.Request // the decoded body, for APIs that kmsg decodes

	// The response. Encoded holds the frame, starting with its size. Each attachment is inserted at its position At, and
	// is included in that size.
	Encoded     []byte
	Attachments []Attachment
	Scratch     []byte // holds the bytes of attachments that are not regions of log files

	ResponseBudget // the cost of the response so far; see Charge

	Outcome Outcome // complete when [Observer.Finished] is called
	Summary string  // set by the handler: a description of the body for the request log
	clock   requestClock
	names   *Names // the names from Msg, saved when Park drops Msg; otherwise nil

	wait waitState
	// workClock points to a variable of the handler that holds the time at which the work on the request began. Each wait adds its duration
	// to that variable, so that waiting does not count as work; see StartWorkClock. workClock is nil during Wait and after Park.
	workClock *time.Time
	// claim decides who ends the request if a late callback of the handler races with the deadline; see [Claim]. Request.reset keeps the
	// claim, so that the next request need not allocate one.
	claim    Claim
	hasClaim bool // NewClaim has been called for this request

	intercept func() // see InterceptResponse

	countedIn *APIMetrics // see CountIn

	converted int64 // bytes of records that the response holds in memory; see convertedMemory and ReserveConverted

	reserved *responseReservation // the memory of a large response, or nil
	// build is the state of the current run of the handler, if the server may run the handler again for this request; see [API.Repeatable].
	// For all other APIs it is nil.
	build *responseBuild

	uncounted bool // a queue placeholder for an invalid frame; not counted in metrics

	next     *Request   // the next request in the connection's queue; guarded by conn.mu
	done     bool       // the response is ready; guarded by conn.mu
	admitted WorkMemory // the memory that this request holds; guarded by conn.mu once it is in the queue
}

// Attachment is a part of a response that is not copied into Request.Encoded, but inserted when the response is sent. It is
// either a region of a log file or a part of Request.Scratch.
type Attachment struct {
	At       int // position in Encoded at which it is inserted
	Region   log.Region
	From, To int // the range in Request.Scratch, used if Region is empty
}

// Size returns how many bytes go into the response.
func (a *Attachment) Size() int { return int(a.Region.Size()) + a.To - a.From }

var requests = sync.Pool{New: func() any { return new(Request) }}

// Context returns the context for work done for the request. It ends when the server stops.
func (r *Request) Context() context.Context { return r.Conn.server.ctx }

// Reply sets the version of resp, encodes it, and responds with it. For strings that are too long, see [protocol.AppendResponse].
//
// If there is no memory for a large response, Reply drops the response. For an [API.Repeatable] API, the server then waits for memory and
// calls the handler again, and that new call must respond again. For other APIs the server closes the connection. See dropResponse.
func (r *Request) Reply(resp kmsg.Response) {
	resp.SetVersion(r.Version)
	r.Conn.handler.BeforeReply(r, resp)
	const headerBytes = 9 // what BeginResponse appends
	// Reserve the memory before encoding, so that a response that does not fit is never allocated.
	size := headerBytes + encodedSizeBound(reflect.ValueOf(resp))
	if !r.resizeReservation(size) {
		r.dropResponse(size)
		return
	}
	if size > bufferSize {
		r.Encoded = make([]byte, 0, size)
	}
	encoded, err := protocol.AppendResponse(r.BeginResponse(resp.IsFlexible()), resp)
	if err != nil {
		r.ReplyUnencodable(err)
		return
	}
	r.Encoded = encoded
	r.CountCodes(resp)
	r.ReplyEncoded()
}

// BeginResponse resets the response buffer, appends four bytes for the size and the response header, and returns the buffer.
func (r *Request) BeginResponse(flexible bool) []byte {
	b := append(r.Encoded[:0], 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(r.CorrelationID))
	// The response to ApiVersions always has the old header, because the client must be able to parse it before it knows our versions.
	if flexible && r.Key != int16(kmsg.ApiVersions) {
		b = append(b, 0) // no tagged fields
	}
	return b
}

// ReplyEncoded responds with Encoded and Attachments. Encoded begins with four bytes for the
// size, as BeginResponse leaves them.
func (r *Request) ReplyEncoded() {
	size := len(r.Encoded) - 4
	for i := range r.Attachments {
		size += r.Attachments[i].Size()
	}
	binary.BigEndian.PutUint32(r.Encoded, uint32(size))
	r.Conn.markResponded(r)
}

// ReplyNothing ends a request without sending a response, for example a Produce request with acks=0.
func (r *Request) ReplyNothing() {
	r.Encoded = r.Encoded[:0]
	r.Conn.markResponded(r)
}

// HangUp ends the request by closing its connection, as Kafka does for errors that no response can carry.
func (r *Request) HangUp(reason error) {
	r.intercept = nil
	r.Conn.reportFault(reason)
	r.Encoded = r.Encoded[:0]
	r.Conn.logger().Warn("closing the connection", "api", r.APIName(), "version", r.Version,
		"correlationId", r.CorrelationID, "clientId", r.ClientID, "reason", reason)
	if len(r.Outcome.Errors) == 0 { // otherwise the request's error codes describe the failure better
		r.Conn.report(Rejection{Conn: r.Conn, ClientID: r.ClientID, Step: r.APIName(), Reason: reason})
	}
	r.Conn.closeAfterEarlierResponses(r)
}

// CountIn counts the request in m, in addition to the metrics of its API. A handler may call it once, before it responds.
func (r *Request) CountIn(m *APIMetrics) {
	m.countStart(r.Version)
	r.countedIn = m
}

// APIName is Kafka's name of the API.
func (r *Request) APIName() string {
	if r.API != nil {
		return r.API.Name
	}
	return protocol.APIName(r.Key)
}

// maxResponseMemory is how much memory the response to a request of up to 1 MB may take. The limit grows in proportion
// for larger requests.
const maxResponseMemory = 20 << 20

// Charge counts size more bytes of the response, both in the request's ResponseBudget and in the memory pool. It never waits, even if the
// pool is full. It reports whether the response may grow further. If not, the handler must reject the remaining elements of the request
// with ErrResponseTooLarge.
func (r *Request) Charge(size int) bool {
	r.Spend(size)
	if size > 0 {
		r.growMemory(int64(size))
	}
	return r.spent < max(maxResponseMemory, maxResponseMemory>>20*len(r.Body))
}

// ErrResponseTooLarge is the error for the remaining elements of a request once Charge has returned false.
var ErrResponseTooLarge = protocol.Errorf(protocol.ErrInvalidRequest, "The response is too large: ask for less in one request.")

// Origin returns a copy of r that only identifies the sender, for authorization, quotas and the audit log. Work that continues after the
// response must use this copy, because r is then reused. The copy must not be given a response.
//
// The copy is marked as already waiting, like a parked request. So [Request.Wait] on the copy skips the steps that only the connection's
// reading goroutine may take, and any goroutine can call it.
func (r *Request) Origin() *Request {
	return &Request{Conn: r.Conn, API: r.API, Session: r.Session, Key: r.Key, Version: r.Version, CorrelationID: r.CorrelationID,
		ClientID: r.ClientID, wait: waitState{reason: ForService}}
}

// reset prepares the request for its next use. It keeps small response buffers.
func (r *Request) reset() {
	encoded, scratch := r.Encoded, r.Scratch
	if cap(encoded) > 16<<10 {
		encoded = nil
	}
	if cap(scratch) > 64<<10 {
		PutBuffer(scratch)
		scratch = nil
	}
	attachments := r.Attachments[:0]
	clear(r.Attachments)
	*r = Request{Encoded: encoded[:0], Scratch: scratch[:0], Attachments: attachments, Outcome: Outcome{Errors: r.Outcome.Errors[:0]}, claim: r.claim}
}

// WaitDeadline returns the time at which a request must stop waiting for records. That is maxWaitMs after Received, but no later than the
// expiry of the SASL session. The client chooses maxWaitMs, so it could otherwise receive records weeks after its Kerberos ticket or its
// token has expired.
func (r *Request) WaitDeadline(maxWaitMs int32) time.Time {
	deadline := r.Received.Add(time.Duration(maxWaitMs) * time.Millisecond)
	if end := r.Session.expiresAt; !end.IsZero() && end.Before(deadline) {
		return end
	}
	return deadline
}
