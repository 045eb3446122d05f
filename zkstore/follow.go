package zkstore

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
)

// watchLoop applies changes that other programs make in ZooKeeper, balances leaders, and starts a new session when the current
// one has ended. It runs until the store closes.
func (s *Store) watchLoop() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		<-s.closing
		cancel()
	}()
	defaults := s.newDefaultsKeeper()
	defer defaults.stop()
	for failures := 0; ; {
		s.mu.Lock()
		session := s.session
		s.mu.Unlock()
		select {
		case <-s.closing:
			return
		case <-session.watches.cluster.wake:
			s.mu.Lock()
			changed := session.watches.cluster.take()
			err := s.rereadChanged(ctx, changed)
			if err != nil { // with mu held, so that Store.catchUp misses no path
				session.watches.cluster.requeue(changed, retryPause(failures+1))
			}
			s.mu.Unlock()
			if err == nil || errors.Is(err, errSessionEnded) {
				failures = 0
				continue
			}
			failures++
			if failures&(failures-1) == 0 {
				s.logger.Error("cannot apply a change from ZooKeeper, will try again", "failures", failures, "err", err)
			}
		case <-s.balanceTimer.C:
			s.mu.Lock()
			if err := s.electPreferredLeaders(); err != nil {
				s.logger.Warn("the leaders of partitions cannot be balanced", "err", err)
			}
			s.balanceTimer.Reset(s.opts.RebalanceInterval)
			s.mu.Unlock()
		case <-defaults.timer.C:
			defaults.run()
		case <-session.ended:
			s.renewSession(ctx)
			failures = 0
		}
	}
}

// retryPause returns how long to wait after the given number of failures in a row.
func retryPause(failures int) time.Duration {
	return pace.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}.After(failures)
}

// renewSession starts a new session after the previous one has expired. It retries until ZooKeeper is reachable.
func (s *Store) renewSession(ctx context.Context) {
	select {
	case <-s.closing:
		return // Close ended the session
	default:
	}
	if !s.currentSession.Load().isGivenUp.Load() {
		s.logger.Warn("the ZooKeeper session has expired")
		s.opts.events.expirations.Add(1)
	}
	s.mayBeReplaced.Store(true)
	for ctx.Err() == nil {
		s.mu.Lock()
		s.session.close()
		if id := s.session.conn.SessionID(); id != 0 {
			s.lastSession = id
		}
		s.brokerEpoch = math.MaxInt64 // reject all requests that were meant for the old registration
		err := s.beginSession(ctx)
		s.mu.Unlock()
		if err == nil {
			s.logger.Info("a new ZooKeeper session has begun")
			return
		}
		s.logger.Warn("no new ZooKeeper session", "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// rereadChanged rereads the znodes that have changed. These include this broker's own writes, for which rereading has no effect.
// If another broker is the controller, broker changes and most topic changes arrive in the controller's requests instead.
func (s *Store) rereadChanged(ctx context.Context, changed map[string]struct{}) error {
	_, isOwnZnode := changed[brokerPath(s.opts.NodeID)]
	if _, mayLackWatches := changed[configPath]; isOwnZnode || mayLackWatches {
		if err := s.restoreOwnZnode(); err != nil {
			return err
		}
	}
	if _, ok := changed[controllerPath]; ok {
		if err := s.findOrBecomeController(ctx, false); err != nil {
			return err
		}
	}
	leads := s.isController.Load()
	failed := s.rereadSettings(changed)
	// Apply each result before reading the next znode, because that read may depend on it. Collect errors and continue: a
	// malformed znode must not keep the controller from noticing broker changes.
	take := func(records []metadata.Record, err error) { failed = errors.Join(failed, err, s.apply(records)) }
	brokersChanged := false
	var topics []string
	for path := range changed {
		brokersChanged = brokersChanged || strings.HasPrefix(path, brokersPath)
		topic, isTopic := strings.CutPrefix(path, topicsPath+"/")
		r := s.reader()
		switch {
		case path == topicsPath && leads:
			take(r.readNewTopics())
		// The controller sends new topics, but reports a deletion only to brokers that were up at the time.
		case path == topicsPath:
			take(r.goneTopicRemovals())
		case isTopic && !strings.Contains(topic, "/") && leads:
			topics = append(topics, topic)
		}
	}
	take(s.reader().readTopics(topics))
	if brokersChanged {
		failed = errors.Join(failed, s.handleBrokerChange(ctx))
	}
	if !s.isController.Load() {
		return failed
	}
	if !s.takeoverFinished {
		return errors.Join(failed, s.finishTakeover())
	}
	if _, ok := changed[deleteTopicsPath]; ok {
		failed = errors.Join(failed, s.deleteMarkedTopics())
	}
	if slices.ContainsFunc(slices.Collect(maps.Keys(changed)), isBelowConfig) {
		failed = errors.Join(failed, s.electUnclean()) // the changed configuration may allow unclean elections
	}
	if _, ok := changed[failedDirsPath]; ok {
		failed = errors.Join(failed, s.handleFailedDirReports())
	}
	if _, ok := changed[preferredElectionPath]; ok {
		failed = errors.Join(failed, s.runRequestedElections())
	}
	if _, ok := changed[reassignPath]; ok {
		failed = errors.Join(failed, s.runRequestedReassignments())
	}
	return errors.Join(failed, s.electInitialLeaders())
}

func isBelowConfig(path string) bool {
	return path == configPath || strings.HasPrefix(path, configPath+"/")
}

// handleBrokerChange is called when a broker has registered or disappeared. The controller applies that change. Any other
// broker only checks whether a controller must be elected.
func (s *Store) handleBrokerChange(ctx context.Context) error {
	if !s.isController.Load() {
		if s.Image().ControllerID() == metadata.NoLeader {
			return s.findOrBecomeController(ctx, false)
		}
		return nil
	}
	all, err := s.readMembers()
	if err != nil {
		return err
	}
	if err := s.catchUp(); err != nil { // the elections need the settings that were written before a broker came or went
		return err
	}
	if foreign := s.nonBarnabasBrokerID(all); foreign >= 0 {
		s.logger.Info("a broker of Apache Kafka has registered and is to become the controller", "broker", foreign)
		return s.resign()
	}
	for _, b := range s.Image().Brokers() {
		now, ok := all[b.ID]
		if b.ID == s.opts.NodeID || (ok && now.Epoch <= b.Epoch) {
			continue
		}
		s.logger.Info("a broker has gone", "broker", b.ID)
		if err := s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
			return c.UnregisterBroker(m, b.ID)
		}); err != nil {
			return err
		}
	}
	for id, now := range all {
		known := s.Image().Broker(id)
		if id == s.opts.NodeID || (known != nil && slices.Equal(known.Endpoints, now.Endpoints) && known.Rack == now.Rack) {
			continue
		}
		s.registered = max(s.registered, now.Epoch)
		if known != nil {
			changed := *known
			changed.Endpoints, changed.Rack = now.Endpoints, now.Rack
			if err := s.apply([]metadata.Record{&metadata.BrokerRecord{Broker: changed}}); err != nil {
				return err
			}
			continue
		}
		s.logger.Info("a broker has registered", "broker", id)
		if err := s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
			records, _, err := c.RegisterBroker(m, metadata.BrokerRegistration{ID: id, Endpoints: now.Endpoints, Rack: now.Rack, PreviousEpoch: -1}, now.Epoch)
			return records, err
		}); err != nil {
			return err
		}
	}
	return nil
}

// electInitialLeaders gives a leader to partitions that have never had one. They belong to topics that another program created,
// because such a program writes only the assignment.
func (s *Store) electInitialLeaders() error {
	return s.changeAsController(func(_ *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
		var records []metadata.Record
		for t := range m.Topics() {
			for i, p := range t.Partitions {
				if p.PartitionEpoch >= 0 {
					continue
				}
				live := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return !m.IsAlive(id) })
				if len(live) > 0 {
					records = append(records, &metadata.PartitionChangeRecord{TopicID: t.ID, Partition: int32(i), Leader: &live[0], ISR: live})
				}
			}
		}
		return records, nil
	})
}
