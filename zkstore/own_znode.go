package zkstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

// Only ZooKeeper can tell whether the process that has registered a broker id still runs: it deletes the znode when the session
// of that process expires. Nothing on the broker's disk is a proof, because the disk may be a copy of that of a running broker.
// So a store deletes only the znodes of its own sessions, and waits for all others.

// expiryPollInterval is how often a store looks whether the znode of another process is gone.
const expiryPollInterval = 100 * time.Millisecond

// IDInUseError says that another process has kept its registration under this broker's id for two session timeouts.
type IDInUseError struct {
	ID        int32
	Addresses string // of the other process
}

func (e *IDInUseError) Error() string {
	return fmt.Sprintf("broker %d is already running at %s: its registration in ZooKeeper has outlived two session timeouts. "+
		"If this machine is a copy of that broker, give it another broker.id and empty data directories", e.ID, e.Addresses)
}

// errWaitInterrupted says that an outage of ZooKeeper has ended this store's own session while it waited for the id.
var errWaitInterrupted = fmt.Errorf("%w during the wait for the previous session of this broker", errSessionEnded)

func brokerPath(id int32) string { return brokersPath + "/" + strconv.Itoa(int(id)) }

// owns reports whether a znode belongs to the current session of this process, or to its previous one. The caller must hold mu.
func (s *Store) owns(stat *zk.Stat) bool { return stat != nil && s.isOwnSession(stat.EphemeralOwner) }

func (s *Store) isOwnSession(id int64) bool {
	return id != 0 && (id == s.session.conn.SessionID() || id == s.lastSession)
}

// awaitFreeID waits while another process is registered with a broker id. That is normally an earlier process of this broker
// that was killed. If the registration lasts, the process is alive, and awaitFreeID returns an [IDInUseError]. If it waited for
// ever, a forgotten copy of a broker would take the id at the next restart of the real one. The caller must hold mu.
func (s *Store) awaitFreeID(ctx context.Context, id int32) error {
	var since time.Time
	var connects int64
	for {
		data, stat, err := s.session.peek(brokerPath(id))
		if errors.Is(err, errSessionEnded) {
			return errWaitInterrupted
		}
		if err != nil || stat == nil || s.owns(stat) {
			return err
		}
		// The server may have granted another timeout than the configured one, and the earlier process may have had a longer one.
		var other brokerNode
		_ = decode(brokerPath(id), data, &other) // a znode of another program has no timeout
		limit := 2 * max(time.Duration(s.session.lease.timeout.Load()), time.Duration(other.SessionTimeoutMs)*time.Millisecond)
		if since.IsZero() {
			s.logger.Info("waiting for the session of the previous broker with this id to expire", "address", addressesOf(id, data), "atMost", limit.String())
		}
		// No session expires while ZooKeeper is down, and a new leader of the ensemble gives each session its full timeout again.
		// Both end this store's connection, so the time counts from the last connection.
		if now := s.session.connects.Load(); now != connects {
			connects, since = now, time.Now()
		}
		if time.Since(since) > limit {
			return &IDInUseError{ID: id, Addresses: addressesOf(id, data)}
		}
		// A read without a connection would block, and ignore ctx.
		for isConnected := false; !isConnected; isConnected = s.session.isConnected() {
			select {
			case <-ctx.Done():
				return fmt.Errorf("wait for the previous session of broker %d: %w", id, ctx.Err())
			case <-s.session.ended:
				return errWaitInterrupted
			case <-time.After(expiryPollInterval):
			}
		}
	}
}

// addressesOf describes the listeners in the znode of a broker.
func addressesOf(id int32, data []byte) string {
	broker, _, err := brokerOf(brokerPath(id), id, data)
	if err != nil || len(broker.Endpoints) == 0 {
		return "an unknown address"
	}
	var addresses []string
	for _, e := range broker.Endpoints {
		addresses = append(addresses, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
	}
	return strings.Join(slices.Compact(addresses), ", ")
}

// checkOwnZnode reads and watches the znode of this broker, and records whether the broker has lost it. The caller must hold mu.
func (s *Store) checkOwnZnode() (isLost bool, err error) {
	if s.registration == nil {
		return false, nil
	}
	_, stat, err := s.session.get(brokerPath(s.opts.NodeID))
	if err != nil {
		return false, err
	}
	s.hasLostZnode.Store(!s.owns(stat))
	return !s.owns(stat), nil
}

// restoreOwnZnode makes the broker register again if another program has deleted its znode. It then returns errSessionEnded. The
// caller must hold mu.
//
// The controller has given this broker's partitions to others, just as after an expired session. So restoreOwnZnode ends the
// session, and the broker returns in the same way: it distrusts its roles, reads all metadata, and gets a new epoch.
func (s *Store) restoreOwnZnode() error {
	if s.move.isCommitted.Load() { // the znodes have no meaning any more
		return nil
	}
	isLost, err := s.checkOwnZnode()
	if err != nil || !isLost || s.staysUnregistered() {
		return err
	}
	s.logger.Warn("another program has deleted the registration of this broker, which registers again in a new session", "znode", brokerPath(s.opts.NodeID))
	s.session.isGivenUp.Store(true)
	s.session.close()
	return errSessionEnded
}

// SetStopping keeps the broker from registering again, and from becoming the controller without a registration. A new
// registration would make the controller give it the leaderships back that it is handing over.
func (s *Store) SetStopping() { s.isStopping.Store(true) }

// staysUnregistered reports whether the broker does not renew a registration that it has lost.
func (s *Store) staysUnregistered() bool { return s.isWithdrawn.Load() || s.isStopping.Load() }
