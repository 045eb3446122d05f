package kraftstore

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Conn carries requests to a controller, one at a time, in the highest version that both sides support.
type Conn interface {
	Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error)
	// LowerVersion lowers the version of a request as Request does. It is for requests that travel inside another one.
	LowerVersion(r kmsg.Request) error
	Close() error
}

// controllerTracker finds the active controller and keeps the connections for commands to it.
//
// Only the goroutine that fetches the metadata log searches for the active controller: the controller that serves its
// Fetch is the active one. Any other controller replies with the last leader it knows, which may have just died.
type controllerTracker struct {
	dial func(ctx context.Context, address string) (Conn, error)

	mu        sync.Mutex
	closed    bool
	addresses []string // the configured controller addresses, followed by those found in the log
	seeds     int      // how many entries of addresses come from the configuration
	active    string   // address of the active controller; "" while none is known
	leaderID  int32    // leader of the newest known epoch, -1 if unknown
	epoch     int32    // newest known leader epoch of the metadata log
	hint      string   // the leader's address in that epoch, as reported by another controller
	attempt   int      // how many addresses have been tried
	changed   chan struct{}
	idle      []Conn
	busy      map[Conn]struct{}
}

func newQuorum(seeds []string, dial func(ctx context.Context, address string) (Conn, error)) *controllerTracker {
	return &controllerTracker{dial: dial, addresses: seeds, seeds: len(seeds), leaderID: -1, changed: make(chan struct{}), busy: map[Conn]struct{}{}}
}

// nextAddress returns the address of the controller to follow, or the next one to try.
func (q *controllerTracker) nextAddress() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.active != "" {
		return q.active
	}
	if hint := q.hint; hint != "" {
		q.hint = ""
		return hint
	}
	q.attempt++
	return q.addresses[(q.attempt-1)%len(q.addresses)]
}

// setVoters records the controller addresses found in the metadata log. The configuration may list only some of the
// controllers.
func (q *controllerTracker) setVoters(addresses []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addresses = append(q.addresses[:q.seeds:q.seeds], addresses...)
}

// leader returns the leader of the newest epoch that is known.
func (q *controllerTracker) leader() (id, epoch int32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leaderID, q.epoch
}

// isActive reports whether an active controller is known and is serving this broker's fetches.
func (q *controllerTracker) isActive() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.active != ""
}

// noteLeader records the leader and epoch that a controller has reported.
func (q *controllerTracker) noteLeader(id, epoch int32, endpoints []kmsg.FetchResponseBroker) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if epoch < q.epoch || (epoch == q.epoch && q.leaderID >= 0 && q.leaderID != id) {
		return // this controller has not seen the newer epoch and still reports the previous leader
	}
	address := ""
	for _, e := range endpoints {
		if e.NodeID == id && id >= 0 {
			address = net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		}
	}
	if epoch == q.epoch && q.leaderID == id && (address == "" || slices.Contains(q.addresses, address)) {
		// The response contains nothing new, so set no hint. The reported leader may have died without the other controllers
		// knowing yet, and q.next tries every known address in turn anyway.
		return
	}
	q.epoch, q.leaderID, q.hint = epoch, id, address
}

// markActive notes that the controller at an address has served a Fetch, so it is the active one.
func (q *controllerTracker) markActive(address string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.active != address {
		q.setActive(address)
	}
}

// markLost notes that the controller at an address does not respond or is not active any more.
func (q *controllerTracker) markLost(address string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.active == address {
		q.setActive("")
	}
}

// setActive records the active controller and wakes the goroutines that wait for one. It closes the connections to the
// previous controller, which may never respond to the requests in flight. The caller must hold mu.
func (q *controllerTracker) setActive(address string) {
	q.active = address
	close(q.changed)
	q.changed = make(chan struct{})
	for _, c := range q.idle {
		_ = c.Close()
	}
	q.idle = nil
	for c := range q.busy {
		_ = c.Close()
	}
	clear(q.busy) // so that release closes these connections and does not reuse them
}

// maxIdle bounds the connections that are kept for later commands.
const maxIdle = 4

// connect returns a connection to the active controller. It waits until there is one.
func (q *controllerTracker) connect(ctx context.Context) (Conn, error) {
	for {
		q.mu.Lock()
		address, changed := q.active, q.changed
		if q.closed {
			q.mu.Unlock()
			return nil, errClosed
		}
		if n := len(q.idle); n > 0 {
			c := q.idle[n-1]
			q.idle = q.idle[:n-1]
			q.busy[c] = struct{}{}
			q.mu.Unlock()
			return c, nil
		}
		q.mu.Unlock()
		if address != "" {
			c, err := q.dialUntilControllerChanges(ctx, changed, address)
			if err == nil && q.registerConn(c, address) {
				return c, nil
			}
			if err != nil && ctx.Err() != nil {
				return nil, ctx.Err()
			}
		}
		var again <-chan time.Time
		if address != "" {
			again = time.After(retryPause)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// dialUntilControllerChanges connects to a controller. It gives up when the channel is closed, which means that the active controller has
// changed.
func (q *controllerTracker) dialUntilControllerChanges(ctx context.Context, changed <-chan struct{}, address string) (Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return q.dial(ctx, address)
}

var errClosed = errors.New("the connections to the controllers are closed")

// registerConn registers a new connection. If the controller is no longer active, it closes the connection and returns false.
func (q *controllerTracker) registerConn(c Conn, address string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || q.active != address {
		_ = c.Close()
		return false
	}
	q.busy[c] = struct{}{}
	return true
}

// release gives a connection back. If it is broken, it is closed.
func (q *controllerTracker) release(c Conn, broken bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, known := q.busy[c]
	delete(q.busy, c)
	if broken || !known || q.closed || len(q.idle) >= maxIdle {
		_ = c.Close()
		return
	}
	q.idle = append(q.idle, c)
}

func (q *controllerTracker) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.setActive("")
}

// retryPause is the pause before a controller is asked again.
const retryPause = 50 * time.Millisecond

// maxBroken is how often a client's command is sent without getting a response. A controller closes the connection at every
// attempt if the request is larger than it accepts. The limit is above maxIdle, because idle connections may all be closed.
const maxBroken = maxIdle + 6

// askController sends a request to the active controller and returns its response. If the connection breaks or the controller is no
// longer active, ask retries with the next active controller until ctx ends. After a retry, mayRepeat is true: an earlier
// attempt may have taken effect without being acknowledged, so the response may say that there was nothing left to do. A
// client's command also ends after maxBroken broken connections.
func (q *controllerTracker) askController(ctx context.Context, r kmsg.Request) (resp kmsg.Response, mayRepeat bool, err error) {
	_, ofClient := r.(forwardedRequest)
	for broken := 0; ; {
		if ctx.Err() != nil || (ofClient && broken == maxBroken) {
			return nil, mayRepeat, protocol.ErrRequestTimedOut
		}
		c, err := q.connect(ctx)
		if errors.Is(err, errClosed) {
			return nil, mayRepeat, errClosed
		}
		if err != nil {
			continue
		}
		resp, err := send(ctx, c, r)
		cannotBeSent := errors.Is(err, protocol.ErrUnsupportedVersion) || errors.Is(err, protocol.ErrInvalidRequest)
		if cannotBeSent || errors.Is(err, errBadResponse) {
			q.release(c, true)
			return nil, mayRepeat, err
		}
		q.release(c, err != nil)
		if err == nil && !isNotControllerResponse(resp) {
			return resp, mayRepeat, nil
		}
		if err != nil {
			broken++
		}
		mayRepeat = true
		select {
		case <-ctx.Done():
		case <-time.After(retryPause):
		}
	}
}

// isNotControllerResponse reports whether a response says that the controller is not the active one. A controller that loses its
// leadership returns this error for all requests that it has not finished.
func isNotControllerResponse(resp kmsg.Response) bool {
	const code = int16(protocol.ErrNotController)
	switch r := resp.(type) {
	case *kmsg.EnvelopeResponse:
		return r.ErrorCode == code
	case *kmsg.CreateDelegationTokenResponse:
		return r.ErrorCode == code
	case *kmsg.RenewDelegationTokenResponse:
		return r.ErrorCode == code
	case *kmsg.ExpireDelegationTokenResponse:
		return r.ErrorCode == code
	case *kmsg.CreateTopicsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == code
	case *kmsg.DeleteTopicsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == code
	case *kmsg.CreatePartitionsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == code
	case *kmsg.AlterConfigsResponse:
		return len(r.Resources) > 0 && r.Resources[0].ErrorCode == code
	case *kmsg.IncrementalAlterConfigsResponse:
		return len(r.Resources) > 0 && r.Resources[0].ErrorCode == code
	case *kmsg.AlterClientQuotasResponse:
		return len(r.Entries) > 0 && r.Entries[0].ErrorCode == code
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		return len(r.Results) > 0 && r.Results[0].ErrorCode == code
	case *kmsg.CreateACLsResponse:
		return len(r.Results) > 0 && r.Results[0].ErrorCode == code
	case *kmsg.DeleteACLsResponse:
		return len(r.Results) > 0 && r.Results[0].ErrorCode == code
	case *kmsg.ElectLeadersResponse:
		return r.ErrorCode == code
	case *kmsg.AlterPartitionAssignmentsResponse:
		return r.ErrorCode == code
	case *kmsg.AlterPartitionResponse:
		return r.ErrorCode == code
	case *kmsg.AssignReplicasToDirsResponse:
		return r.ErrorCode == code
	case *kmsg.AllocateProducerIDsResponse:
		return r.ErrorCode == code
	case *kmsg.BrokerRegistrationResponse:
		return r.ErrorCode == code
	case *kmsg.BrokerHeartbeatResponse:
		return r.ErrorCode == code
	case *kmsg.UnregisterBrokerResponse:
		return r.ErrorCode == code
	case *kmsg.UnregisterControllerResponse:
		return r.ErrorCode == code
	case *kmsg.UpdateFeaturesResponse:
		return r.ErrorCode == code
	case *kmsg.RemoveRaftVoterResponse:
		return r.ErrorCode == code
	case *kmsg.DescribeQuorumResponse:
		hasOnePartition := len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1
		isNotLeader := hasOnePartition && r.Topics[0].Partitions[0].ErrorCode == int16(protocol.ErrNotLeaderOrFollower)
		return r.ErrorCode == code || isNotLeader
	}
	return false
}
