package network

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
)

// Options of a Server. Handler is required.
type Options struct {
	Handler  Handler
	Settings Settings
	Logger   *slog.Logger    // nil: discards
	Repeats  loggers.Limiter // rate-limits repeated log lines; if nil, every line is written
	// IsBetweenNodes reports whether a request with this API key comes from another broker or a controller. Such requests use separate
	// memory pools; see workPoolID. The key has not been validated yet. The function may be nil.
	IsBetweenNodes func(s *Session, key int16) bool

	// Network is the network on which the listeners are bound. If it is nil, the operating system's network is used.
	Network env.Network
	// Memory is the memory budget of the node. If it is nil, the server creates a budget of its own.
	Memory *mempool.Budget
	// Scheduler makes a busy connection pause between steps of its work, so that the requests of other connections can run. It may be nil.
	Scheduler *timeslice.Scheduler

	MaxRequestBytes    int   // socket.request.max.bytes; default 100 MiB
	RequestMemoryBytes int64 // queued.max.request.bytes; by default the size of mempool.Decoded
	// ReservedFiles is how many file descriptors of the process are reserved for logs, checkpoints and the metadata
	// store. Connections do not use them, whatever max.connections is.
	ReservedFiles int
	RateWindow    time.Duration // the sampling window for connection creation rates; default 1 s
	RateWindows   int           // the number of windows that a rate is averaged over; default 11
}

// Settings of a Server that can change while it runs, see [Server.Configure].
type Settings struct {
	MaxConnections               int            // max.connections
	MaxConnectionsPerIP          int            // max.connections.per.ip
	MaxConnectionsPerIPOverrides map[string]int // max.connections.per.ip.overrides, by host name or address
	MaxConnectionCreationRate    int            // max.connection.creation.rate, per second
	ConnectionsMaxIdle           time.Duration  // connections.max.idle.ms; negative: never closed
	FailedAuthDelay              time.Duration  // connection.failed.authentication.delay.ms
	SendBufferBytes              int            // socket.send.buffer.bytes; 0 uses the system's default
	Listeners                    map[string]ListenerSettings
}

// ListenerSettings are the settings that can differ between listeners. A negative number means no limit.
type ListenerSettings struct {
	MaxConnections            int // listener.name.<l>.max.connections
	MaxConnectionCreationRate int // listener.name.<l>.max.connection.creation.rate
}

// Server is a running socket server.
//
// Lock order: mu, then Conn.mu.
type Server struct {
	// Metrics holds the server's counters.
	Metrics Metrics
	// Memory limits the total memory of the decoded requests of all clients.
	Memory *MemoryPool

	// Constant after New, except listeners, which Listen adds to before Serve.
	options   Options
	logger    *slog.Logger
	handler   Handler
	ctx       context.Context // ends when the server stops
	cancel    context.CancelFunc
	listeners []*Listener
	started   time.Time

	maxBatchBytes    int64 // see Conn.readOversized
	maxWorkBytes     int64 // the most memory that one request may take until it has its response
	maxNodeWorkBytes int64 // replaces maxWorkBytes for a request between nodes, if it is larger

	settings        atomic.Pointer[Settings]
	connections     *connectionLimits
	unauthenticated *unauthenticatedClients
	buffers         bufferPool
	receive         receiveBuffers
	incoming        [workPools]incomingPool
	work            [workPools]*MemoryPool
	clients         clientMemoryTable
	converted       convertedMemory
	responses       *responseMemory
	permits         *buildPermits
	lastRefused     atomic.Pointer[netip.Addr]
	lingering       atomic.Int32 // refused connections that are still open
	coarseNow       atomic.Int64 // a coarse clock that counts seconds since the start; see Server.updateClock
	authTimeout     atomic.Int64 // the timeout for authentication, in nanoseconds; only tests change it
	timeEach        atomic.Bool  // see TimeEachRequest

	codeFields, requestFields [APISlots]atomic.Pointer[codeFields] // caches; see Request.CountCodes

	closedUnread atomic.Int64            // connections that reportUnread has counted
	lastUnread   atomic.Pointer[Session] // the session of the last such connection

	watchesCredentials atomic.Bool // true once any connection has had a credential that closeInvalid must check

	writers [shardCount]writerGroup
	wg      sync.WaitGroup // counts all other goroutines

	mu      sync.Mutex
	conns   map[*Conn]struct{}
	connSeq uint64
	closing bool
}

// New returns a server that has no listeners yet. It must be closed.
func New(o Options) *Server {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Repeats == nil {
		o.Repeats = noLogLimit{}
	}
	if o.Memory == nil {
		o.Memory = mempool.New(0)
	}
	o.MaxRequestBytes = cmp.Or(o.MaxRequestBytes, 100<<20)
	o.RateWindow = cmp.Or(o.RateWindow, time.Second)
	o.RateWindows = cmp.Or(o.RateWindows, 11)
	s := &Server{
		options: o, logger: o.Logger, handler: o.Handler, started: time.Now(), conns: map[*Conn]struct{}{},
		clients: clientMemoryTable{of: map[limit.Client]*clientMemory{}},
	}
	s.openPools()
	s.permits = newBuildPermits()
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.coarseNow.Store(1)
	s.authTimeout.Store(int64(authTimeout))
	s.settings.Store(&o.Settings)
	s.unauthenticated = newUnauthenticatedClients(max(1, runtime.GOMAXPROCS(0)/2), o.Memory.Open(mempool.Logins).Reserve())
	s.connections = newConnectionLimits(o.RateWindow, o.RateWindows, s.logger)
	s.connections.network = o.Network
	if files, _, err := platform.OpenFileLimit(); err == nil {
		s.connections.maxFiles = connectionFDLimit(files, o.ReservedFiles)
	}
	s.connections.configure(s.ctx, &o.Settings)
	return s
}

// openPools creates the server's memory pools in the node's budget, and derives the limits for a single request.
func (s *Server) openPools() {
	budget, setBytes := s.options.Memory, s.options.RequestMemoryBytes
	// If queued.max.request.bytes is set, the function open creates pools of a fixed size, in proportion to that setting.
	open := func(p mempool.Pool) *mempool.Account {
		if setBytes > 0 {
			return budget.OpenFixed(p.InProportion(mempool.Decoded, setBytes))
		}
		return budget.Open(p)
	}
	s.Memory = newMemoryPool(open(mempool.Decoded))
	s.work = [workPools]*MemoryPool{clientWork: s.Memory, nodeWork: newMemoryPool(open(mempool.Nodes)), followerWork: newMemoryPool(open(mempool.Nodes))}
	s.responses = newResponseMemory(open(mempool.Responses))
	s.converted.memory, s.converted.leastOfStarved = open(mempool.Responses), noneStarved

	s.incoming[clientWork].memory = budget.Open(mempool.Incoming)
	s.incoming[nodeWork].memory = budget.Open(mempool.Nodes)
	s.incoming[followerWork].memory = budget.Open(mempool.Nodes)
	buffers := budget.Open(mempool.Buffers)
	count := buffers.Max() / bufferSize
	s.buffers.setLeft(count)
	budget.OnTick(func() { buffers.Set((count - s.buffers.left()) * bufferSize) })

	s.receive.limitBytes, s.receive.excess = budget.LimitBytes()/receiveBuffersDivisor, budget.OpenFixed(0)

	s.maxBatchBytes = budget.MaxBatchBytes()
	s.maxWorkBytes = max(s.Memory.memory.Max(), budget.MaxOf(mempool.Decoded))
	s.maxNodeWorkBytes = budget.MaxNodeRequestBytes()
}

// connectionFDLimit returns how many file descriptors connections may use, given the limit for the whole process. The result
// is at least a quarter of that limit, because every client needs several connections.
func connectionFDLimit(limit uint64, reserved int) int {
	files := int(min(limit, math.MaxInt32))
	return max(files-reserved, files/4, 1)
}

type noLogLimit struct{}

func (noLogLimit) Allow(_, _, _ string, _ time.Time) (int64, bool) { return 0, true }

// Configure applies changed settings, and closes connections that exceed the new limits.
func (s *Server) Configure(settings Settings) {
	s.settings.Store(&settings)
	s.connections.configure(s.ctx, &settings)
	s.closeExcess()
}

// TimeEachRequest sets how requests that arrived in the same read are timed. If on is true, each request's time starts when the previous
// request has been handled. Otherwise the time of all these requests starts at the read. Request-time quotas need on to be true.
func (s *Server) TimeEachRequest(on bool) { s.timeEach.Store(on) }

// Serve begins to accept connections.
func (s *Server) Serve() {
	s.wg.Add(1)
	go s.sweepLoop(s.ctx)
	for _, l := range s.listeners {
		for _, socket := range l.sockets {
			s.wg.Add(1)
			go l.accept(socket)
		}
	}
}

// Listeners returns the open listeners in the order in which they were opened.
func (s *Server) Listeners() []*Listener { return s.listeners }

// CloseListeners stops accepting connections. Existing ones continue.
func (s *Server) CloseListeners() {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.connections.close()
	for _, l := range s.listeners {
		l.closeSockets()
	}
}

// Closing reports whether the server has stopped accepting connections.
func (s *Server) Closing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closing
}

// Close closes all listeners and connections. Wait waits for their goroutines.
func (s *Server) Close() {
	s.CloseListeners()
	s.CloseConnections("", nil)
	s.closeWorkPools()
	s.cancel()
}

// Wait waits until the goroutines of a closed server have ended.
func (s *Server) Wait() {
	s.wg.Wait()
	for i := range s.writers {
		s.writers[i].Wait()
	}
}

// HasSession reports whether match returns true for the session of an open connection. match must not block.
func (s *Server) HasSession(match func(*Session) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if match(c.session.Load()) {
			return true
		}
	}
	return false
}

// CloseConnections closes the connections for whose session match returns true, or all connections if match is nil. If
// reason is not empty, it is logged for each connection, and becomes its [Conn.Revocation].
func (s *Server) CloseConnections(reason string, match func(*Session) bool) {
	var selected []*Conn
	s.mu.Lock()
	for c := range s.conns {
		if match == nil || match(c.session.Load()) {
			selected = append(selected, c)
		}
	}
	s.mu.Unlock()
	for _, c := range selected {
		if reason != "" {
			session := c.session.Load()
			c.logger().Info("closing a connection", "reason", reason, "principal", session.Principal.String(), "token", session.TokenID)
			c.noteRevocation(reason)
		}
		c.close()
	}
}
