package network

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxInFlight limits how many requests of one connection may wait for their responses. While a connection is at this limit, its next
	// request does not start. The limit must not be below maxCalls of package interbroker, which is how many calls another broker may have
	// open on one connection.
	maxInFlight = 1024
	// maxUnsent limits the bytes of one connection's responses that wait for the socket, including regions of log files. While a connection
	// is above this limit, its next request does not start.
	maxUnsent = 1 << 20
	// maxUnsentMemory limits the bytes of responses that one connection holds in memory. That includes responses waiting
	// for the socket or for an earlier response, but not regions of log files. The limit is slightly less than bufferSize,
	// so that these responses and the one that crosses the limit usually fit into a single buffer.
	maxUnsentMemory = bufferSize - 8<<10
	// scarceUnsentMemory replaces maxUnsentMemory while the bufferPool is exhausted.
	scarceUnsentMemory = smallBufferSize / 2
)

// Session describes the client of a connection and its principal. It is immutable: an authentication replaces the whole
// Session.
type Session struct {
	Principal     auth.Principal
	Host          netip.Addr // the peer's address
	Listener      *Listener
	TokenID       string // the id of the delegation token that the client authenticated with, or ""
	Authenticated bool   // by SASL or a certificate; false if anonymous or identified by address

	// Certificate identifies the TLS certificate that the client has sent. On a listener with SASL, the principal comes from this
	// certificate only if [ListenerOptions.CertificateLogin] is set.
	Certificate auth.CertificateID

	expiresAt time.Time // when the SASL session expires; zero if it never does
}

// Client returns the key under which the session's use of a shared resource, such as memory, is counted. If the client has logged in, the
// key is its principal alone, so that connecting from more addresses does not give it a larger share. Without a login, many clients have
// the same principal, usually ANONYMOUS. The key then also includes the client's IP network.
func (s *Session) Client() limit.Client {
	isLoggedInElsewhere := s.IsRepresented() && s.Principal.WithoutGroups() != auth.Anonymous
	if s.Authenticated || isLoggedInElsewhere {
		return limit.ByPrincipal(s.Principal)
	}
	return limit.ByPrincipalAndNetwork(s.Principal, s.Host)
}

// Conn is one client connection.
//
// One goroutine, the reading goroutine, reads from the connection and starts the requests in the order in which they arrive. Handlers may
// respond later, from other goroutines. A request sees the effects of all earlier requests, because it starts only when they have their
// responses (Conn.awaitStart). Only requests of one [API.Pipelined] API overlap, and may finish in any order.
//
// Responses are sent in request order, as Kafka clients expect. A response waits in the request queue until all earlier responses are
// ready. It then moves to the output buffer (Conn.out), from which writeLoop sends it. Another broker can turn this order off with
// [Conn.Multiplex].
//
// Lock order: Conn.mu, then responseMemory.mu. No handler is called with Conn.mu held, except the methods of [Observer].
type Conn struct {
	// Constant after newConn.
	server   *Server
	handler  ConnHandler
	observer Observer // the handler if it implements Observer, and otherwise nil
	listener *Listener
	tcp      *net.TCPConn
	peer     netip.AddrPort
	id       uint64
	gone     chan struct{} // closed when the connection is closed; nil if its listener has neither TLS nor SASL

	// representedAddress is set if the peer is an intermediary, such as another broker, that sends requests on behalf of a client; see
	// [Conn.Represent]. It is the IP address of that client. The connection then counts against max.connections.per.ip of this address
	// instead of the peer's address. Guarded by Server.mu.
	representedAddress netip.Addr

	// net is the transport: the TCP connection, or TLS on top of it. It changes only before the first request, with mu held.
	net net.Conn
	raw syscall.RawConn // for direct system calls; nil unless the transport is TCP without TLS, on Linux

	gate *auth.Gate // the SASL state machine, nil without SASL; used by the reading goroutine alone
	// hasCPUSlot is true while the connection holds a slot for CPU-heavy authentication work; see acquireCPUSlot. Only
	// the reading goroutine uses it.
	hasCPUSlot      bool
	authTimer       timer                  // the authentication deadline; also used by closeLater and linger
	authPending     atomic.Bool            // if true, authTimer closes the connection when it fires
	failureReported atomic.Bool            // a failed authentication has been logged
	loginID         atomic.Pointer[string] // the client id of SaslHandshake; nil before that request
	lingers         atomic.Bool            // the close is delayed, so that the client can read the last response; see lingeringClose
	waiting         unauthenticatedEntry   // the connection's entry in the lists of unauthenticated clients; guarded by Server.unauthenticated.mu
	charged         int                    // bytes of buf that count against the memory limit of unauthenticated clients

	loginClock    loginClock
	authDeadline  time.Duration // when authTimer fires, on the loginClock; used by the reading goroutine alone
	loginSteps    int           // how often the current login has asked for a CPU slot; used by the reading goroutine alone
	hasLoginBegun atomic.Bool   // the broker has sent a TLS message, or handled a SASL frame
	isReading     atomic.Bool   // the reading goroutine is in a read of the socket
	awaitsProof   atomic.Bool   // the reading goroutine waits for a proof that this broker still leads a partition; see ForProof

	credentials watchedCredentials

	session atomic.Pointer[Session]
	// mutedUntil is the time until which a quota keeps new requests from starting, in nanoseconds since Server.started. It
	// is 0 if the connection is not muted.
	mutedUntil atomic.Int64
	lastActive atomic.Int64 // time of the last activity, in seconds of Server.coarseNow; for connections.max.idle.ms

	// Used by the reading goroutine alone.
	buffer *buffer
	// buf holds the bytes being parsed. It is normally the pooled buffer above, but is allocated separately for a large
	// frame or when the pool is exhausted.
	buf      []byte
	start    int // buf[start:end] has been read and not been parsed
	end      int
	clientID string // the client id of the last request; cached because it rarely changes
	// lastAPI is the API of the last request, or nil before the first request. mayOverlap uses it to decide whether a new request may start
	// while others are in flight. The other requests in flight need no check, because the last request passed the same check against them
	// when it started.
	lastAPI      *API
	largestFrame int                   // largest complete frame so far; makeRoom allocates that much in one step
	readFn       func(fd uintptr) bool // tryRead, stored here so that a read does not allocate a closure
	readN        int                   // the results of tryRead
	readErr      error
	partial      []byte        // holds the bytes of an incomplete frame while the connection waits without a pooled buffer
	arrivedAt    time.Time     // becomes Request.Arrived. Invariant: all bytes in buf were read before this time
	proofWait    time.Duration // how long the last wait for a proof of leadership took; see longProofWait
	readAt       time.Time     // becomes Request.Received: the time of the last read, or the end of a wait for earlier requests
	isHandling   bool          // the handler of the last request has not returned
	resumedAt    time.Time     // when the last wait for a quota, for memory or for the client ended
	receiveRate  receiveRateMeter
	omitted      map[int]error   // becomes Request.OmittedBatches; nil unless readOversized has returned the current frame
	omittedBytes int             // by how much readOversized has shortened the current frame
	frames       FrameHandler    // nil until Upgrade
	slice        timeslice.Slice // makes a connection that always has input pause now and then, so that other connections run

	isClosedByClient bool // set by the reading goroutine at its end

	// handlerMemory is memory that dispatch releases when the current handler returns; see Request.ReserveElements and Request.Park.
	handlerMemory WorkMemory

	arrival      incomingRequest // the memory that is reserved for the frame in buf
	receive      receiveBuffer
	clientOnce   sync.Once
	clientMemory *clientMemory // see Conn.memoryAccount

	converted      atomic.Int64 // bytes of records that unsent responses hold in memory rather than in log files; see convertedMemory
	convertedSince atomic.Int64 // when Conn.converted last rose from 0, in seconds of Server.coarseNow

	multiplexed atomic.Bool // see Multiplex
	ending      atomic.Bool // a request is closing the connection, so no further request starts

	send writerState // used only by the goroutine that has set the writing flag

	mu       sync.Mutex
	room     sync.Cond // waits on mu; signaled when requests in flight or unsent bytes decrease, or the connection closes
	head     *Request  // the head of the request queue: the oldest request whose response has not moved to Conn.out
	tail     *Request
	inFlight int // the length of the request queue
	// inline is the latest request if the reading goroutine is still starting requests, and will write the ready responses afterwards.
	// Otherwise it is nil. The response to this request needs no separate goroutine to write it; see markResponded.
	inline            *Request
	out               outputBuffer // responses in order, not yet taken by a writer
	spare             outputBuffer // swapped with Conn.out when a writer takes the responses, so that buffers are reused
	writing           bool         // a goroutine is in writeLoop or about to enter it. Invariant: never more than one
	lastWriteProgress int64        // the value of Server.coarseNow when a write last began or made progress
	unsent            int          // bytes in the output buffer or being written
	held              int          // bytes of responses in memory: ready in the queue, in the output buffer or being written
	hangUp            *Request     // the request that closes the connection, after the responses before it are sent; nil if none does
	closed            bool
	inputEndedAt      time.Time   // zero unless the connection is half closed; see half_close.go
	alarm             *time.Timer // fires when the wait of a request needs a check; nil until it is first set
	alarmAt           time.Time   // zero while the alarm is not set
}

func newConn(s *Server, l *Listener, nc net.Conn, id uint64) *Conn {
	c := &Conn{server: s, listener: l, net: nc, id: id}
	c.room.L = &c.mu
	if l.authenticates {
		c.gone = make(chan struct{})
	}
	if addr, ok := nc.RemoteAddr().(*net.TCPAddr); ok {
		c.peer = addr.AddrPort()
		c.peer = netip.AddrPortFrom(c.peer.Addr().Unmap(), c.peer.Port())
	}
	if proxied, ok := nc.(proxiedConn); ok {
		c.net = proxied.TCPConn
	}
	if tcp, ok := c.net.(*net.TCPConn); ok {
		c.tcp = tcp
		c.raw = rawSocket(tcp)
	}
	c.readFn = c.tryRead
	c.send.init(c)
	anonymous, _ := l.auth.AnonymousPrincipal(c.address())
	c.session.Store(&Session{Principal: anonymous, Host: c.peer.Addr(), Listener: l, Certificate: l.certificate})
	c.markActive()
	c.handler = s.handler.Connect(c)
	c.observer, _ = c.handler.(Observer)
	return c
}

// ID returns a number that identifies the connection within its server.
func (c *Conn) ID() uint64 { return c.id }

// Peer returns the address and port of the client.
func (c *Conn) Peer() netip.AddrPort { return c.peer }

// Listener returns the listener that the client has connected to.
func (c *Conn) Listener() *Listener { return c.listener }

// Session returns the client's current session.
func (c *Conn) Session() *Session { return c.session.Load() }

// ClientID returns the client id of the last request. Only the connection's [ConnHandler] may call it, from the reading
// goroutine.
func (c *Conn) ClientID() string { return c.clientID }

// IsClosedByClient reports whether the client has ended the connection before the broker decided to. Only [ConnHandler.Close] may
// call it.
func (c *Conn) IsClosedByClient() bool { return c.isClosedByClient }

// Handler returns the handler that [Handler.Connect] has returned for the connection.
func (c *Conn) Handler() ConnHandler { return c.handler }

// address returns the client's address without an IPv6 zone.
func (c *Conn) address() netip.Addr { return c.peer.Addr().WithZone("") }

func (c *Conn) markActive() { c.lastActive.Store(c.server.coarseNow.Load()) }

// logger returns the logger for lines about the connection. It is rate-limited.
func (c *Conn) logger() *slog.Logger {
	s := c.session.Load()
	return c.listener.loggerFor(c.address(), s.Principal.Name+" "+s.TokenID).With("peer", c.peer.String(), "connection", c.id)
}

// serve is the body of the reading goroutine. It authenticates the client, starts requests until the connection ends, and then releases the
// resources that reading has used. Parked requests may still be in flight when it returns.
func (c *Conn) serve() {
	c.loginClock.start()
	err := c.beginAuthentication()
	if err == nil {
		err = c.readLoop()
	}
	hasClientGone := errors.Is(err, io.EOF) || errors.Is(err, platform.ErrConnectionReset)
	c.isClosedByClient = hasClientGone && !c.ending.Load()
	if !hasClientGone && !errors.Is(err, net.ErrClosed) {
		var bad *badFrameError
		if errors.As(err, &bad) {
			c.reportBadFrame(bad)
		} else {
			c.logger().Debug("connection ended", "err", err)
		}
	}
	isHalfClosed := errors.Is(err, io.EOF) && c.beginHalfClose()
	// After a failed login the connection must stay open for a delay, and authTimer closes it; see closeLater.
	if !errors.Is(err, errClosingLater) {
		if !isHalfClosed {
			c.close()
		}
		c.stopAuthTimer()
	}
	if c.frames != nil {
		c.frames.Close()
	}
	c.handler.Close()
	c.releaseBuffers()
	c.releaseReceiveShare()
	c.releaseIncomingMemory()
	if isHalfClosed {
		c.finishHalfClose()
	}
	c.releaseMemoryAccount()
}

// badFrameError says why the bytes that have arrived are not a valid request.
type badFrameError struct {
	reason string
	step   string // see Rejection.Step; empty if the bytes do not show what the client tried to do
	code   protocol.ErrorCode
}

func (e *badFrameError) Error() string { return e.reason }

func badFrame(format string, args ...any) error {
	return &badFrameError{reason: fmt.Sprintf(format, args...)}
}

// readLoop reads and starts requests until the connection ends. The outer loop waits for bytes. The inner loop starts every
// request that has arrived completely. After that, Conn.flush sends all ready responses in one write.
func (c *Conn) readLoop() error {
	c.slice = c.server.options.Scheduler.Begin()
	for {
		if err := c.readAndMeasureRate(); err != nil {
			return err
		}
		c.readAt = time.Now()
		c.arrivedAt = c.readAt
		for isFirst := true; ; isFirst = false {
			if !c.hasFrame() {
				// The handler may have deferred requests in order to batch them. They point into the buffer, whose contents
				// nextFrame may move, so they must be processed first.
				c.handler.Flush()
			} else if !isFirst {
				c.slice.Yield()
			}
			frame, err := c.nextFrame()
			if err != nil {
				return c.closeOnBadFrame(err)
			}
			if frame == nil {
				break
			}
			// After Request.Upgrade, frames are no longer Kafka requests.
			if c.frames != nil {
				if err := c.frames.Receive(frame); err != nil {
					return badFrame("%v", err)
				}
				c.dropLargeBuffer()
				continue
			}
			// Wait before the SASL gate sees the frame. If the frame begins a new login, the requests of the previous principal must finish
			// first.
			if err := c.awaitStart(keyOf(frame)); err != nil {
				return err
			}
			if c.ending.Load() { // set by an earlier request after its handler had returned
				return c.discardInput()
			}
			if c.gate != nil {
				request, err := c.authenticate(frame)
				if err != nil {
					_ = c.flush()
					return err
				}
				// The gate has handled the frame as a step of a login, so there is no request to dispatch.
				if !request {
					if c.arrival.pool != nil || c.omitted != nil {
						c.dropLargeBuffer()
					}
					continue
				}
			}
			if err := c.dispatch(frame); err != nil {
				return c.closeOnBadFrame(err)
			}
			if c.ending.Load() {
				return c.discardInput()
			}
			c.dropLargeBuffer()
		}
		if err := c.flush(); err != nil {
			return err
		}
	}
}

// readAndMeasureRate reads more bytes, and measures how fast a partially received request is arriving. The connection counts as active only
// when a request is complete, or when enough of it has arrived to meet minRequestRate. Otherwise a client could avoid the idle timeout by
// sending a single byte from time to time.
func (c *Conn) readAndMeasureRate() error {
	if c.start == c.end {
		c.receiveRate.markComplete()
		if err := c.readAvailable(); err != nil {
			return err
		}
		if c.hasFrame() {
			c.markActive()
		}
		return nil
	}
	if err := c.readRestOfRequest(); err != nil {
		return err
	}
	if c.hasFrame() {
		c.receiveRate.markComplete()
		c.markActive()
	}
	return nil
}

// readRestOfRequest reads more bytes of a partially received request. It records them as progress, both for minRequestRate and for the
// incomingPool.
func (c *Conn) readRestOfRequest() error {
	c.receiveRate.markWaiting(c.server.coarseNow.Load())
	received, err := c.awaitBytes()
	if err != nil {
		return err
	}
	enough := minRequestRate * int(slowRequestWindow/time.Second)
	c.arrival.arrived.Add(int64(received))
	if c.receiveRate.countReceived(c.server.coarseNow.Load(), received, enough) {
		c.markActive()
	}
	// c.slice.Resume may make this goroutine wait while other connections run. On a busy broker that can take longer than
	// slowRequestWindow. So we call it only after countReceived has stopped measuring the client's rate. Otherwise the broker's own delay
	// would make the client look too slow.
	c.slice.Resume(received)
	return nil
}

// closeOnBadFrame ends the read loop after err, and returns the error for Conn.serve. If a client sends an invalid frame after valid
// requests, those requests get their responses before the connection closes. The client then sees the same result as with a broker that
// handles one request at a time. The connection does not wait for responses after any other error, or if the client has yet to log in.
func (c *Conn) closeOnBadFrame(err error) error {
	var bad *badFrameError
	c.handler.Flush()
	if !errors.As(err, &bad) || !c.hasUnsentResponses() || c.isUnauthenticated() {
		_ = c.flush()
		return err
	}
	c.reportBadFrame(bad)
	// Put a placeholder at the end of the request queue. The connection closes when the responses before the placeholder are sent.
	r := requests.Get().(*Request)
	r.Conn = c
	r.Session = c.session.Load()
	r.Received = time.Now()
	r.uncounted = true
	if err := c.enqueue(r); err != nil {
		return err
	}
	c.closeAfterEarlierResponses(r)
	return c.discardInput()
}

// hasUnsentResponses reports whether a request waits for its response, or a response for the socket.
func (c *Conn) hasUnsentResponses() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.hasSentAllLocked()
}

func (c *Conn) hasSentAllLocked() bool { return c.inFlight == 0 && c.unsent == 0 }

// discardInput reads and drops incoming bytes until the connection is closed. It is used after a request has decided to close
// the connection, so that later requests are not started.
func (c *Conn) discardInput() error {
	if err := c.flush(); err != nil {
		return err
	}
	c.dropLargeBuffer()
	for {
		c.start, c.end = 0, 0
		if err := c.readAvailable(); err != nil {
			return err
		}
	}
}

// close closes the connection. Any goroutine may call it, also more than once. It ends the waits that are useless without the client, such
// as a fetch's wait for records. Other requests continue, but their responses are dropped.
func (c *Conn) close() {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	if c.gone != nil {
		close(c.gone)
	}
	c.checkWaitsLocked()
	c.addConvertedBytes(-c.out.converted)
	c.out.release()
	c.room.Broadcast()
	nc := c.net
	c.mu.Unlock()

	// Both calls need Conn.mu to be unlocked: closing TLS can block, and removeConn takes Server.mu, which comes first in the lock order.
	nc.Close()
	c.server.removeConn(c)
}
