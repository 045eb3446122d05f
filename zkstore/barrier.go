package zkstore

import (
	"errors"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A server of ZooKeeper responds to reads from its own copy, which may lack a write that another server has acknowledged. The
// version in a write protects only the znode that is written. It does not protect a decision that rests on other znodes, on a
// missing one, or that writes nothing. So decisions read behind the barrier.

// barrier returns when the session's server has applied all writes that any server has acknowledged, and the watches of these
// writes have fired. It retries like session.read.
func (s *session) barrier() error { return s.retry(s.chroot+aclPath, s.barrierOnce) }

// barrierOnce is one attempt of barrier. ZooKeeper's sync would not do: the ensemble's leader treats it as a read, although a
// follower may apply a write first. A transaction waits for those before it, also one that changes nothing or fails.
func (s *session) barrierOnce() error { return s.reachLeader(aclPath) }

// reachLeader passes a transaction through the leader of the ensemble. It only checks a znode, which may be missing or private.
func (s *session) reachLeader(path string) error {
	_, err := s.multiUnfenced(s.chroot, []any{&zk.CheckVersionRequest{Path: path, Version: -1}})
	if errors.Is(err, zk.ErrNoNode) || errors.Is(err, zk.ErrNoAuth) {
		return nil
	}
	return err
}

// catchUp passes the barrier, and reads what other brokers have written before it: settings, features, and the election of
// another controller. Only the controller writes the other znodes that decisions need. The caller must hold mu.
func (s *Store) catchUp() error {
	if s.session.barrier() != nil {
		return protocol.ErrRequestTimedOut
	}
	// The paths stay in the queue. Store.watchLoop does what follows from them, and reports a znode that is unusable.
	changed := s.session.watches.cluster.peek()
	_ = s.rereadSettings(changed)
	if _, ok := changed[controllerPath]; ok && s.isController.Load() {
		if _, version, err := s.controllerEpoch(); err == nil && version != s.epochVersion {
			s.isController.Store(false)
		}
	}
	if s.session.dead.Load() {
		return protocol.ErrRequestTimedOut
	}
	return nil
}

// rereadSettings applies the settings and features whose znodes are among the changed paths. An error in one kind does not hold
// up the others. The caller must hold mu.
func (s *Store) rereadSettings(changed map[string]struct{}) (failed error) {
	take := func(records []metadata.Record, err error) { failed = errors.Join(failed, err, s.apply(records)) }
	take(s.reader().readChangedConfigs(changed))
	take(s.reader().readNewGroupConfigs(changed))
	_, mayLackWatches := changed[configPath]
	if _, ok := changed[ownFeaturesPath]; ok || mayLackWatches {
		take(s.reader().readFeatures())
	}
	if mayLackWatches {
		take(s.reader().readAllGroupConfigs())
	}
	return failed
}
