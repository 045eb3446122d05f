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
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Only ZooKeeper can tell whether the process that has registered a broker id still runs: it deletes the znode when the session
// of that process expires. Nothing on the broker's disk is a proof, because the disk may be a copy of that of a running broker.
// So a store deletes only the znodes of its own sessions, and waits for all others.
//
// A znode that disappears does not prove that its broker has ended. The broker may only be cut off from ZooKeeper, or an operator may
// have deleted the znode. So a starting store also asks at the address that the znode had; see previousOwnerResponds.
// If two processes end up with one id all the same, the one without the znode stops serving; see IsStale.

// expiryPollInterval is how often a store looks whether the znode of another process is gone.
const expiryPollInterval = 100 * time.Millisecond

// ownerProbeTimeout limits the question whether the previous owner of the id still runs. A start takes that much longer if the
// owner's machine is down, because nothing then refuses the connection.
const ownerProbeTimeout = 3 * time.Second

// IDInUseError says that another process has been running with this broker's id for two session timeouts.
type IDInUseError struct {
	ID        int32
	Addresses string // of the other process
}

func (e *IDInUseError) Error() string {
	return fmt.Sprintf("broker %d is already running at %s: it has outlived two ZooKeeper session timeouts. "+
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

// awaitFreeID waits while another process has a broker id. That is normally an earlier process of this broker that was killed, and
// whose znode lasts until its session expires. If the id is still in use after two session timeouts, the process is alive,
// and awaitFreeID returns an [IDInUseError]. If it waited for ever, a forgotten copy of a broker would take the id at the next restart
// of the real one. The caller must hold mu.
func (s *Store) awaitFreeID(ctx context.Context, clusterID string, id int32) error {
	var since time.Time
	var connects int64
	for {
		data, stat, err := s.session.peek(brokerPath(id))
		if errors.Is(err, errSessionEnded) {
			return errWaitInterrupted
		}
		if err != nil || s.owns(stat) {
			return err
		}
		if stat != nil {
			s.previousOwner = data
			s.noteForeignZnode(id, stat)
		} else if !s.previousOwnerResponds(ctx, clusterID, id) {
			return nil
		}
		// The server may have granted another timeout than the configured one, and the earlier process may have had a longer one.
		var other brokerNode
		_ = decode(brokerPath(id), s.previousOwner, &other) // a znode of another program has no timeout
		limit := 2 * max(time.Duration(s.session.lease.timeout.Load()), time.Duration(other.SessionTimeoutMs)*time.Millisecond)
		if since.IsZero() {
			s.logger.Info("waiting for the session of the previous broker with this id to expire", "address", addressesOf(id, s.previousOwner),
				"atMost", limit.String())
		}
		// No session expires while ZooKeeper is down, and a new leader of the ensemble gives each session its full timeout again.
		// Both end this store's connection, so the time counts from the last connection.
		if now := s.session.connects.Load(); now != connects {
			connects, since = now, time.Now()
		}
		if time.Since(since) > limit {
			return &IDInUseError{ID: id, Addresses: addressesOf(id, s.previousOwner)}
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

// previousOwnerResponds reports whether the process that last had the znode of a broker id still serves under that id. The caller must
// hold mu.
//
// Only a store that is starting asks. Later this broker's own listeners are open, and it could take itself for the other process.
func (s *Store) previousOwnerResponds(ctx context.Context, clusterID string, id int32) bool {
	isStarting := s.Image().ClusterID() == ""
	if !isStarting || s.previousOwner == nil || s.opts.Dial == nil {
		return false
	}
	owner, _, err := brokerOf(brokerPath(id), id, s.previousOwner)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, ownerProbeTimeout)
	defer cancel()
	conn, err := s.opts.Dial(ctx, owner)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	request := kmsg.NewPtrMetadataRequest()
	request.Version, request.Topics = 4, []kmsg.MetadataRequestTopic{} // nil would ask for all topics
	response, err := request.RequestWith(ctx, conn)
	return err == nil && isResponseOf(owner, clusterID, response)
}

// isResponseOf reports whether a Metadata response that came from the address of a broker is from that broker itself.
//
// The address of a killed broker may have passed to another broker, for example with the IP address of a pod. If we took that broker
// for the killed one, the start would fail although the id is free. Each broker lists itself in its response. So we require that the
// response lists the wanted id at the address, and no other id.
func isResponseOf(broker *metadata.Broker, clusterID string, response *kmsg.MetadataResponse) bool {
	if response.ClusterID != nil && *response.ClusterID != clusterID {
		return false
	}
	var atAddress []int32
	for _, listed := range response.Brokers {
		if slices.ContainsFunc(broker.Endpoints, func(e metadata.Endpoint) bool { return e.Host == listed.Host && e.Port == listed.Port }) {
			atAddress = append(atAddress, listed.NodeID)
		}
	}
	return slices.Equal(atAddress, []int32{broker.ID})
}

// noteForeignZnode records whether another process has taken this broker's place. stat describes the znode of a broker id, and that
// znode belongs neither to the current session nor to the previous one. The caller must hold mu.
func (s *Store) noteForeignZnode(id int32, stat *zk.Stat) {
	self := s.Image().Broker(s.opts.NodeID)
	if id != s.opts.NodeID || s.registration == nil || self == nil {
		return
	}
	// The znode may still be our own registration, from an even earlier session. Its Czxid is then our broker epoch.
	isOurs := stat.Czxid == self.Epoch
	// A znode that is not ephemeral was written by a tool, and no broker runs behind it.
	isOfBroker := stat.EphemeralOwner != 0
	if isOurs || !isOfBroker {
		return
	}
	if !s.isDisplaced.Swap(true) {
		s.logger.Error("another process has registered with the id of this broker, which therefore stops serving; stop the other process if it is a copy")
	}
}

// IsStale reports whether another process has registered with this broker's id while the broker was without its znode. It stays true
// until the broker has registered again, and takes no lock.
//
// The cluster then sends consumers to the other process. If this broker went on leading, it would acknowledge writes that no consumer
// gets.
func (s *Store) IsStale() bool { return s.isDisplaced.Load() }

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
	isLost = !s.owns(stat)
	s.hasLostZnode.Store(isLost)
	if isLost && stat != nil {
		s.noteForeignZnode(s.opts.NodeID, stat)
	}
	return isLost, nil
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
