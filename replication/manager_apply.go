package replication

import (
	"errors"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Apply executes commands in order. Commands for the partitions of one topic should be adjacent, so that they become
// visible together. settingsOf returns the settings of a topic that has a replica here. When Apply returns, clients are
// served according to the new roles.
//
// The result has one entry per command, in the same order. It is nil if all commands succeeded.
func (m *Manager) Apply(commands []Command, settingsOf func(topic string) TopicSettings) []error {
	m.applying.Lock()
	defer m.applying.Unlock()
	m.settingsOf = settingsOf
	// Create the new logs of all topics together, so that they share their syncs. Skip that if a command undeletes a topic:
	// applyToTopic must first restore its kept logs, or empty logs would take their place.
	if !slices.ContainsFunc(commands, func(c Command) bool { return c.UndeletedEpoch > 0 && m.Get(c.Topic, c.Partition) == nil }) {
		m.createLogs(commands)
	}
	var errs []error
	for first := 0; first < len(commands); {
		end := first + 1
		for end < len(commands) && commands[end].isOfSameTopic(&commands[first]) {
			end++
		}
		for i, err := range m.applyToTopic(commands[first:end], settingsOf) {
			if errs == nil {
				errs = make([]error, len(commands))
			}
			errs[first+i] = err
		}
		first = end
	}
	if len(commands) > 0 {
		m.senders.retryEarly()
	}
	return errs
}

// applyToTopic executes commands for the partitions of one topic. It returns the errors keyed by command index.
func (m *Manager) applyToTopic(commands []Command, settingsOf func(topic string) TopicSettings) map[int]error {
	var errs map[int]error
	fail := func(i int, err error) {
		if errs == nil {
			errs = map[int]error{}
		}
		errs[i] = err
	}
	m.undeleteLogs(commands)
	// Apply has usually created the logs already. But one call of Apply can delete a topic and create another topic with the same name.
	// The new logs can be created only now, after the deletion.
	m.createLogs(commands)
	topic := m.hostedTopicFor(&commands[0])
	var settings *TopicSettings
	partitions := append([]*Partition(nil), topic.partitions...)
	var stopped []int // indexes of the commands that stop a partition
	for i := range commands {
		c := &commands[i]
		if c.Partition < 0 {
			fail(i, protocol.ErrUnknownTopicOrPartition)
			continue
		}
		if c.ControllerEpoch < m.controllerEpoch {
			fail(i, protocol.ErrStaleControllerEpoch)
			continue
		}
		m.controllerEpoch = c.ControllerEpoch
		var p *Partition
		if int(c.Partition) < len(partitions) {
			p = partitions[c.Partition]
		}
		if p != nil && c.LeaderEpoch >= 0 && c.LeaderEpoch < p.Role().LeaderEpoch {
			fail(i, protocol.ErrFencedLeaderEpoch)
			continue
		}
		if c.Action == Stop || c.Action == StopAndDelete {
			if p != nil {
				partitions[c.Partition] = nil
				stopped = append(stopped, i)
			} else if err := m.deleteUnhosted(c); err != nil {
				fail(i, err)
			}
			continue
		}
		if settings == nil {
			s := settingsOf(c.Topic)
			settings = &s
		}
		if p == nil {
			for int(c.Partition) >= len(partitions) {
				partitions = append(partitions, nil)
			}
			p = m.createPartition(c, settings.Log, topic.traffic.of(c.Partition))
			partitions[c.Partition] = p
		}
		if c.Action == BecomeLeader && p.Role().Leader != p.brokerID {
			m.endRecopy(p)
		}
		if err := p.applyRole(c, settings); err != nil {
			if isTemporary(err) {
				m.unready[p] = wasInSyncReplica(c, m.opts.BrokerID)
			}
			m.opts.Logger.Error("cannot become leader or follower of a partition", "topic", p.Topic, "partition", p.Partition, "err", err)
			fail(i, err)
		}
		m.fetchers.follow(p)
		if _, err := p.Log(); err != nil && p.HasFailed() {
			fail(i, err)
		}
	}
	// Publish first, so that new requests no longer find the stopped partitions. Then close those partitions, and delete their
	// logs last.
	before := topic.partitions
	m.publish(topic, partitions)
	var deleted []protocol.TopicPartition
	for _, i := range stopped {
		m.stopPartition(before[commands[i].Partition], &commands[i])
		if commands[i].Action == StopAndDelete {
			deleted = append(deleted, before[commands[i].Partition].TopicPartition)
		}
	}
	if len(deleted) > 0 {
		if err := m.deleteLogs(&commands[0], deleted...); err != nil {
			m.opts.Logger.Error("cannot delete the logs of replicas", "topic", commands[0].Topic, "partitions", len(deleted), "err", err)
		}
	}
	return errs
}

// createLogs creates the missing logs of new replicas together, so that they share their syncs. It ignores errors:
// [Manager.openLog] tries again to create each log that is still missing, and reports the error.
func (m *Manager) createLogs(commands []Command) {
	var logs []log.NewLog
	var cfg *log.Config
	for i := range commands {
		c := &commands[i]
		switch {
		case c.Action != BecomeLeader && c.Action != BecomeFollower, c.Partition < 0, c.ControllerEpoch < m.controllerEpoch:
		case m.opts.Logs.Get(c.TopicPartition) != nil, m.Get(c.Topic, c.Partition) != nil:
		case wasInSyncReplica(c, m.opts.BrokerID) && m.opts.Logs.CheckAbsent(c.TopicPartition) != nil:
		default:
			if len(logs) == 0 || logs[len(logs)-1].Partition.Topic != c.Topic {
				cfg = m.settingsOf(c.Topic).Log
			}
			logs = append(logs, log.NewLog{Partition: c.TopicPartition, TopicID: c.TopicID, Config: cfg})
		}
	}
	if len(logs) > 0 {
		_ = m.opts.Logs.CreateAll(logs)
	}
}

// hostedTopicFor returns the hostedTopic for a command, or a new one if no partition of the topic is hosted here.
//
// If this broker has missed the deletion of a topic, it may still host that topic when a new topic gets the same name. hostedTopicFor
// closes the partitions of the old topic when a command gives the new topic its first replica here.
func (m *Manager) hostedTopicFor(c *Command) *hostedTopic {
	t := m.byID.Get(c.TopicID)
	if t == nil {
		t = m.topics.Get(c.Topic)
	}
	if t != nil && (t.id == c.TopicID || c.TopicID.IsZero()) {
		return t
	}
	replaced := t != nil && (c.Action == BecomeLeader || c.Action == BecomeFollower)
	if replaced && t.mayAdoptID(c.TopicID) {
		return m.adoptID(*t, c.TopicID)
	}
	if replaced {
		m.byID.Remove(t.id, t)
		for _, p := range t.partitions {
			if p != nil {
				p.close(protocol.ErrNotLeaderOrFollower)
				m.fetchers.follow(p)
			}
		}
	}
	return &hostedTopic{name: c.Topic, id: c.TopicID, traffic: new(topicTraffic)}
}

// mayAdoptID reports whether the topic can be given the id: the topic has no id yet, and none of its logs has a different id.
func (t *hostedTopic) mayAdoptID(id protocol.UUID) bool {
	return t.id.IsZero() && !slices.ContainsFunc(t.logs(), func(l *log.Log) bool { return !l.TopicID().IsZero() && l.TopicID() != id })
}

func (t *hostedTopic) logs() (logs []*log.Log) {
	for _, p := range t.partitions {
		if p == nil {
			continue
		}
		if l, err := p.Log(); err == nil {
			logs = append(logs, l)
		}
	}
	return logs
}

// adoptID gives an id to a topic that had none, and to its logs. The partitions stay open, because the controller would not send
// their roles again. Their field TopicID stays zero until the broker restarts.
func (m *Manager) adoptID(t hostedTopic, id protocol.UUID) *hostedTopic {
	for _, l := range t.logs() {
		if !l.TopicID().IsZero() {
			continue
		}
		if err := l.SetTopicID(id); err != nil {
			m.opts.Logger.Warn("cannot store the topic id; the next start tries again", "topic", t.name, "partition", l.Partition().Partition, "err", err)
		}
	}
	t.id = id
	m.publish(&t, t.partitions)
	return m.byID.Get(id)
}

// publish makes the given partitions of a topic visible to lookups. If there are none, it removes the topic.
func (m *Manager) publish(t *hostedTopic, partitions []*Partition) {
	empty := true
	for _, p := range partitions {
		empty = empty && p == nil
	}
	if empty {
		m.topics.Remove(t.name, t)
		m.byID.Remove(t.id, t)
		return
	}
	next := *t
	next.partitions = partitions
	m.topics.Set(t.name, &next)
	if !t.id.IsZero() {
		m.byID.Set(t.id, &next)
	}
}

// stopPartition shuts down a partition that has already been removed from the lookup maps.
func (m *Manager) stopPartition(p *Partition, c *Command) {
	reason := protocol.ErrNotLeaderOrFollower
	if c.TopicDeleted {
		reason = protocol.ErrUnknownTopicOrPartition
	}
	p.close(reason)
	m.fetchers.follow(p)
}

// deleteUnhosted handles StopAndDelete for a partition that is not being served but may still have a log. That happens if
// the broker was down when the topic was deleted.
func (m *Manager) deleteUnhosted(c *Command) error {
	l := m.opts.Logs.Get(c.TopicPartition)
	if c.Action != StopAndDelete || l == nil || (l.TopicID() != c.TopicID && !c.TopicID.IsZero()) {
		return nil
	}
	return m.deleteLogs(c, c.TopicPartition)
}

// deleteLogs deletes logs of the topic of c, or keeps their files.
func (m *Manager) deleteLogs(c *Command, partitions ...protocol.TopicPartition) error {
	if c.KeepsFiles {
		return m.opts.Logs.Keep(partitions...)
	}
	return m.opts.Logs.Delete(partitions...)
}

// createPartition opens the log of a partition that is new on this broker. If that fails, it still returns a Partition, which
// responds to every request with the error.
func (m *Manager) createPartition(c *Command, cfg *log.Config, traffic *Traffic) *Partition {
	p := &Partition{TopicPartition: c.TopicPartition, TopicID: c.TopicID, brokerID: m.opts.BrokerID, manager: m, Traffic: traffic}
	p.role.Store(&Role{Leader: noLeader, LeaderEpoch: -1, PartitionEpoch: -1})
	l, err := m.openLog(p, cfg, wasInSyncReplica(c, m.opts.BrokerID))
	if err != nil {
		m.opts.Logger.Error("partition is offline", "topic", p.Topic, "partition", p.Partition, "err", err)
		p.openErr.Store(&err)
		if isTemporary(err) {
			m.unready[p] = wasInSyncReplica(c, m.opts.BrokerID)
		}
		return p
	}
	if l.HasLeaderAcks() { // the earlier process does not say how far it has acknowledged
		p.acknowledgedEnd.Store(l.LogEndOffset())
	}
	p.log.Store(l)
	return p
}

// wasInSyncReplica reports whether the broker already had the replica before this command and is in its ISR, so that its log may have
// contained records.
func wasInSyncReplica(c *Command, broker int32) bool {
	return !c.IsNew && slices.Contains(c.ISR, broker)
}

func isTemporary(err error) bool {
	var storage *log.StorageError
	return errors.As(err, &storage) && storage.Temporary
}

// retryUnreadyPartitions tries again to start partitions that could not get a log, or take their role, because disk space, memory
// or file descriptors were short. Otherwise a topic that was created while the disk was full would stay offline.
func (m *Manager) retryUnreadyPartitions() {
	if !m.applying.TryLock() {
		return // the next tick retries
	}
	defer m.applying.Unlock()
	for _, p := range slices.SortedFunc(maps.Keys(m.unready), compareNames) {
		inSync := m.unready[p]
		if m.Get(p.Topic, p.Partition) != p {
			delete(m.unready, p)
			continue
		}
		l, err := m.openLog(p, m.settingsOf(p.Topic).Log, inSync)
		if err == nil && p.Role().Leader == p.brokerID {
			l, err = m.opts.Logs.LogForLeader(l)
		}
		if err != nil {
			p.openErr.Store(&err)
		} else {
			err = p.attachLog(l)
		}
		if isTemporary(err) {
			continue
		}
		delete(m.unready, p)
		if err != nil {
			m.opts.Logger.Error("partition stays offline", "topic", p.Topic, "partition", p.Partition, "err", err)
			continue
		}
		m.started.Add(1)
		m.opts.Logger.Info("partition is in service", "topic", p.Topic, "partition", p.Partition)
		m.fetchers.follow(p)
	}
}

// openLog returns the log of a partition, and creates it if there is none. inSync says that the replica was in the ISR, so its log may
// have records that no other replica has. If such a log is missing and might be in an offline data directory, openLog returns an error
// instead of creating an empty log.
func (m *Manager) openLog(p *Partition, cfg *log.Config, inSync bool) (*log.Log, error) {
	if l := m.opts.Logs.Get(p.TopicPartition); l != nil {
		switch id := l.TopicID(); {
		case id == p.TopicID, p.TopicID.IsZero():
			l.SetConfig(cfg)
			return l, nil
		case id.IsZero() && (inSync || !l.MayBeOfAnotherTopic(p.TopicID)):
			if err := l.SetTopicID(p.TopicID); err != nil {
				return nil, err
			}
			l.SetConfig(cfg)
			return l, nil
		}
		// The log belongs to an earlier topic with the same name, or might, because its topic id is unreadable. In neither
		// case is the log needed: any records of the current topic can be fetched from the leader.
		if err := m.setAside(l, p.TopicID); err != nil {
			return nil, err
		}
	}
	if inSync {
		if err := m.opts.Logs.CheckAbsent(p.TopicPartition); err != nil {
			return nil, err
		}
	}
	return m.opts.Logs.Create(p.TopicPartition, p.TopicID, cfg, "")
}

// setAside renames a log whose name is needed for the topic with the expected id. The log is not deleted, because no command has
// requested that.
func (m *Manager) setAside(l *log.Log, expected protocol.UUID) error {
	m.opts.Logger.Warn("setting aside an existing log whose topic id is different or unreadable", "topic", l.Partition().Topic,
		"partition", l.Partition().Partition, "found", l.TopicID().String(), "expected", expected.String(), "dir", l.Dir())
	return m.opts.Logs.MarkStray(l.Partition())
}
