package zkstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
)

// findOrBecomeController finds out which broker is the controller. If there is none, this broker becomes the controller, except
// in two cases: an Apache Kafka broker is a member, or this broker is an outsider; see isOutsider.
// In a new session it also reads all metadata. The caller must hold mu.
func (s *Store) findOrBecomeController(ctx context.Context, isNewSession bool) error {
	isFrozen, err := s.checkMove(isNewSession)
	if err != nil {
		return err
	}
	if isFrozen { // the image keeps its controller, to which clients send the requests that then wait
		s.isController.Store(false)
		s.forgetDeletions()
		s.reconcileUpdaters()
		return nil
	}
	data, _, err := s.session.get(migrationPath)
	if err != nil {
		return err
	}
	migration := migrationNode{ControllerID: -1}
	if data != nil {
		if err := decode(migrationPath, data, &migration); err != nil {
			return err
		}
	}
	if migration.ControllerID >= 0 { // negative until a KRaft controller takes over the cluster
		return fmt.Errorf("the metadata of this cluster has been migrated to KRaft, or is being migrated; if that was given up, remove the znode %s", migrationPath)
	}
	waitCtx, cancel := context.WithTimeout(ctx, 2*s.opts.SessionTimeout)
	defer cancel()
	hasWaited := false
	for attempts := 0; attempts < maxAttempts; {
		data, stat, err := s.session.getOrWatch(controllerPath)
		if err != nil {
			return err
		}
		if s.isController.Load() && stat != nil && stat.EphemeralOwner == s.session.conn.SessionID() {
			return nil
		}
		s.isController.Store(false)
		isVacant, err := s.isControllerVacant(stat)
		if err != nil {
			return err
		}
		// This broker does not act as the controller. If no member does, it runs for election. A lost race and a lost
		// response both lead to another read of the znode.
		if isVacant {
			all, err := s.readMembers()
			if err != nil {
				return err
			}
			if s.isOutsider(all) || s.nonBarnabasBrokerID(all) >= 0 {
				return s.beginFollowing(metadata.NoLeader, isNewSession)
			}
			epoch, err := s.tryBecomeController(stat)
			switch {
			case err == nil:
				return s.startAsController(epoch)
			case isConflict(err), errors.Is(err, errUnknown):
				attempts++
				continue
			}
			return fmt.Errorf("become the controller: %w", err)
		}
		var node controllerNode
		if err := decode(controllerPath, data, &node); err != nil {
			return err
		}
		if node.BrokerID != s.opts.NodeID {
			return s.beginFollowing(node.BrokerID, isNewSession)
		}
		// The znode names this broker. If it belongs to the current session, the response to the election was lost. If it
		// belongs to the previous session, it is stale. In both cases, delete it and run the election again.
		if s.owns(stat) {
			if err := s.resign(); err != nil {
				return err
			}
			attempts++
			continue
		}
		// Otherwise the znode belongs to an earlier process of this broker. It disappears when that process's session
		// expires.
		if !hasWaited {
			s.logger.Info("waiting for the session of the previous controller with this id to expire")
			hasWaited = true
		}
		select {
		case <-waitCtx.Done():
			return errors.New("an earlier process of this broker is still the controller in ZooKeeper")
		case <-time.After(200 * time.Millisecond):
		}
	}
	return errTooManyAttempts(controllerPath)
}

// isOutsider reports whether this broker must leave the election to the given members. It must if it is withdrawn, if another
// process has its id, if it stops without a registration, or if others are registered while it is not yet.
func (s *Store) isOutsider(members map[int32]brokerZnode) bool {
	own, hasZnode := members[s.opts.NodeID]
	switch {
	case s.isWithdrawn.Load():
		return true
	case hasZnode:
		return !s.isOwnSession(own.session)
	case s.isStopping.Load():
		return true
	}
	return len(members) > 0 && s.registration == nil
}

// tryBecomeController tries to make this broker the controller in ZooKeeper: it creates the znode /controller and raises the controller
// epoch, in one transaction. If foreign is not nil, that transaction first deletes the znode with this stat.
func (s *Store) tryBecomeController(foreign *zk.Stat) (epoch int32, err error) {
	if err := s.session.ensurePaths(s.aclFor, controllerEpochPath); err != nil {
		return 0, err
	}
	before, version, err := s.controllerEpoch()
	if err != nil {
		return 0, err
	}
	// The znode /controller_epoch may have been deleted. The epoch must still increase, because brokers ignore a
	// controller with a lower epoch.
	epoch = max(before, s.Image().ControllerEpoch()) + 1
	node := encode(&controllerNode{Version: 2, BrokerID: s.opts.NodeID, Timestamp: strconv.FormatInt(time.Now().UnixMilli(), 10), KRaftEpoch: -1})
	operations, err := s.removalOfController(foreign)
	if err != nil {
		return 0, err
	}
	responses, err := s.session.multi(append(operations,
		&zk.CreateRequest{Path: controllerPath, Data: node, Acl: s.aclFor(controllerPath), Flags: zk.FlagEphemeral},
		&zk.SetDataRequest{Path: controllerEpochPath, Data: []byte(strconv.Itoa(int(epoch))), Version: version})...)
	if err != nil {
		return 0, err
	}
	s.epochVersion = responses[len(responses)-1].Stat.Version
	return epoch, nil
}

// controllerEpoch reads the epoch of the last controller and the version of its znode.
func (s *Store) controllerEpoch() (epoch, version int32, err error) {
	data, stat, err := s.session.get(controllerEpochPath)
	if err != nil || stat == nil {
		return 0, -1, err
	}
	n, _ := strconv.ParseInt(string(data), 10, 32) // the znode is empty if it was just created
	return int32(n), stat.Version, nil
}

// resign gives up the role of the controller, so that another broker can take it. It deletes the znode /controller only if
// this broker owns it. Every election changes the version of the controller epoch, so the check of that version fails if
// another broker has created the znode after it was read. Store.epochVersion would not do: it is not set if the response to
// an election was lost.
func (s *Store) resign() error {
	s.isController.Store(false)
	_, version, err := s.controllerEpoch()
	if err != nil {
		return err
	}
	_, stat, err := s.session.get(controllerPath)
	if err != nil || !s.owns(stat) {
		return err
	}
	operations := []any{&zk.DeleteRequest{Path: controllerPath, Version: -1}}
	if version >= 0 { // an operator may have deleted the epoch
		operations = append(operations, &zk.CheckVersionRequest{Path: controllerEpochPath, Version: version})
	}
	_, err = s.session.multi(operations...)
	if errors.Is(err, zk.ErrNoNode) || errors.Is(err, zk.ErrBadVersion) || errors.Is(err, errUnknown) {
		return nil
	}
	return err
}

// startAsController makes this broker act as the controller. It reloads the image from ZooKeeper and completes what the previous
// controller left unfinished. The caller must hold mu.
func (s *Store) startAsController(epoch int32) error {
	s.logger.Info("this broker is the controller", "controllerEpoch", epoch)
	if err := s.readAllMetadata(s.opts.NodeID, epoch); err != nil {
		return err
	}
	// The epoch was raised before the metadata was read, so the fenced writes of the previous controller have failed since
	// then. The image is a safe basis for decisions.
	s.isController.Store(true)
	image := s.Image()
	s.commandLocalReplicas(image, metadata.Diff(metadata.EmptyImage(), image).ReplicaCommands(s.opts.NodeID))
	s.mayBeReplaced.Store(false)
	s.controller.Activate(image)
	s.reconcileUpdaters()
	s.balanceTimer.Reset(min(firstBalance, s.opts.RebalanceInterval))
	s.reassignmentMzxid = 0
	s.takeoverFinished = false
	if err := s.finishTakeover(); err != nil {
		s.logger.Warn("the new controller cannot finish its initialization yet", "err", err)
		s.session.noteChange(controllerPath) // makes Store.rereadChanged try again
	}
	return nil
}

// finishTakeover completes what an earlier controller has left unfinished: deletions, partitions without a first leader,
// elections and reassignments. The caller must hold mu.
func (s *Store) finishTakeover() error {
	// The steps are independent. One that fails, for example on a malformed znode, must not hold up the others.
	err := errors.Join(s.restoreFeatures(), s.deleteMarkedTopics(), s.electInitialLeaders(),
		s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
			return c.TakeOver(m), nil
		}), s.handleFailedDirReports(), s.runRequestedElections(), s.runRequestedReassignments())
	s.takeoverFinished = err == nil
	return err
}

// beginFollowing records which other broker is the controller, or that there is none. From then on, this broker learns of
// changes to brokers and partitions from the controller's requests. The caller must hold mu.
func (s *Store) beginFollowing(controller int32, isNewSession bool) error {
	s.forgetDeletions()
	s.reconcileUpdaters()
	epoch, _, err := s.controllerEpoch()
	if err != nil {
		return err
	}
	if err := s.noteControllerProgram(controller); err != nil {
		return err
	}
	epoch = max(epoch, s.Image().ControllerEpoch())
	if image := s.Image(); isNewSession || image.ControllerID() != controller || image.ControllerEpoch() != epoch {
		s.logger.Info("this broker follows the controller", "controller", controller, "controllerEpoch", epoch)
	}
	if !isNewSession {
		return s.apply([]metadata.Record{&metadata.ControllerRecord{ID: controller, Epoch: epoch}})
	}
	return s.readAllMetadata(controller, epoch)
}

// noteControllerProgram finds out whether a controller runs Apache Kafka. Such a broker registers before it runs for election,
// so a controller without a registration is one of ours. The caller must hold mu.
func (s *Store) noteControllerProgram(controller int32) error {
	if controller == metadata.NoLeader {
		return nil
	}
	path := brokerPath(controller)
	data, _, err := s.session.peek(path)
	if err != nil {
		return err
	}
	_, isOurs, unreadable := brokerOf(path, controller, data)
	s.followsApache.Store(unreadable == nil && !isOurs)
	return nil
}

// readAllMetadata reads all metadata from ZooKeeper, when there is a new controller or a new session.
func (s *Store) readAllMetadata(controller, epoch int32) error {
	s.forgetDeletions()
	r := s.reader()
	if controller == s.opts.NodeID {
		s.enableTopicRepair(r)
	} else { // a controller needs all marked topics, so that it can tell their other brokers
		deleted, err := s.readDeletionsWithoutUs()
		if err != nil {
			return err
		}
		r.isDeleted = func(topic string) bool { return deleted[topic] }
		s.deletedWithoutUs = deleted
		defer func() { s.deletedWithoutUs = nil }()
	}
	records, err := r.readAll()
	if err != nil {
		return err
	}
	brokers, err := s.readMembers()
	if err != nil {
		return err
	}
	records = append([]metadata.Record{&metadata.ControllerRecord{ID: controller, Epoch: epoch}}, records...)
	for _, b := range brokers {
		if b.ID != s.opts.NodeID {
			records = append(records, &metadata.BrokerRecord{Broker: *b.Broker})
			s.registered = max(s.registered, b.Epoch)
		}
	}
	for _, b := range r.image.Brokers() {
		if _, ok := brokers[b.ID]; !ok && b.ID != s.opts.NodeID {
			records = append(records, &metadata.RemoveBrokerRecord{ID: b.ID, Epoch: b.Epoch})
		}
	}
	changed, err := r.rereadKnownTopics() // topics already in the image may have changed without a notification
	if err != nil {
		return err
	}
	return s.apply(append(records, changed...))
}

// nonBarnabasBrokerID returns the id of a broker that does not run Barnabas, or -1 if there is none. While such a broker exists,
// an Apache Kafka broker has to be the controller.
func (s *Store) nonBarnabasBrokerID(all map[int32]brokerZnode) int32 {
	for id, b := range all {
		if !b.isOurs && id != s.opts.NodeID {
			return id
		}
	}
	return -1
}
