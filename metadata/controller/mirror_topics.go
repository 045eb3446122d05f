package controller

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// mirrorEpochLead is how far a leader epoch is raised above the source's, so that few elections there need a change
	// here.
	mirrorEpochLead = 10
	// MirrorEpochMargin is added when a topic stops being a mirror. The source may have had elections that this cluster
	// has not seen.
	MirrorEpochMargin = 1000
	// maxSourceEpoch leaves room for the elections of this cluster.
	maxSourceEpoch = 1 << 30
)

func (d *mirrorDecision) changeTopics(op metadata.MirrorOp, topics []metadata.MirrorTopicChange) (records []metadata.Record, results []error) {
	results = make([]error, len(topics))
	seen, dropped := map[string]bool{}, map[string]bool{}
	for i, change := range topics {
		var made []metadata.Record
		name := strings.ReplaceAll(change.Name, ".", "_")
		switch t := d.m.Topic(change.Name); {
		case seen[name] || metadata.IsInternal(name):
			results[i] = invalidRequest("The topic '%s' is internal, or is named twice.", change.Name)
		case op == metadata.SyncTopics && t == nil:
			made, results[i] = d.createTopic(change)
		case op == metadata.SyncTopics:
			made, results[i] = d.syncTopic(t, change)
		case op == metadata.ReverseTopics:
			made, results[i] = d.reverseTopic(t, change)
		case !t.BelongsTo(d.mirror.Name) || t.Mirror.Version != change.Version:
			results[i] = invalidRequest("The state of the topic '%s' has changed.", change.Name)
		default:
			made, results[i] = d.changeTopic(op, t, change)
		}
		seen[name] = true
		if results[i] == nil {
			records = append(records, made...)
		}
		if results[i] == nil && op == metadata.DropTopics {
			dropped[change.Name] = true
		}
	}
	// The source may never have a dropped topic again. If it has, its ACLs are copied again.
	return append(records, removeCopiedACLs(d.m, d.mirror.Name, dropped)...), results
}

// passBarrier returns an error while a broker may not know of a deletion; see metadata.Mirror.Barrier.
func (d *mirrorDecision) passBarrier() error {
	for _, b := range d.m.Brokers() {
		version := int64(0)
		s := d.c.sessions[b.ID]
		if b.ID == d.c.opts.LocalBroker {
			version = d.m.Version()
		} else if s != nil && !b.Fenced {
			version = max(0, s.imageVersion)
		}
		if version < d.mirror.Barrier {
			return protocol.Errorf(protocol.ErrBrokerNotAvailable, "It is created when broker %d runs and has the newest metadata.", b.ID)
		}
	}
	d.mirror.Barrier = 0
	return nil
}

func (d *mirrorDecision) createTopic(change metadata.MirrorTopicChange) ([]metadata.Record, error) {
	switch {
	case !d.mirror.Creates(change.ID):
		return nil, invalidRequest("The mirror no longer creates it.")
	case change.ID.IsZero() || metadata.IsIDOfName(change.ID):
		return nil, invalidRequest("It has no topic id at the source.")
	case d.m.TopicByID(change.ID) != nil:
		return nil, invalidRequest("Another topic of this cluster has its id.")
	}
	if err := d.passBarrier(); err != nil {
		return nil, err
	}
	dropped, kept := takeDropped(d.mirror.Kept, change)
	t := dropped.newTopic(d.m, &d.mirror, change)
	records, err := d.create(&t, &metadata.CreateTopicResult{ID: change.ID})
	if err != nil {
		return nil, err
	}
	// A failover may come before the first fetch, and its margin must count from the source's epochs.
	for n := range change.Partitions {
		if epoch := change.Values[n]; 0 < epoch && epoch <= maxSourceEpoch {
			records = append(records, &metadata.LeaderEpochRecord{TopicID: change.ID, Partition: n, LeaderEpoch: int32(epoch) + mirrorEpochLead})
		}
	}
	d.mirror.Kept = kept
	d.forgetDeleted(func(earlier metadata.DeletedCopy) bool { return earlier.Name == change.Name })
	d.mirror.Dropped = slices.DeleteFunc(slices.Clone(d.mirror.Dropped), func(name string) bool { return name == change.Name })
	return append(records, &metadata.TopicMirrorRecord{TopicID: change.ID, TopicMirror: metadata.TopicMirror{
		Mirror: d.mirror.Name, State: metadata.Mirroring, Version: d.version, SinceMs: d.c.opts.Now().UnixMilli(),
		Settings: change.Settings, Partitions: d.emptyPartitions(int(change.Partitions)), KeepsOlder: dropped.KeepsOlder,
	}}), nil
}

func (d *mirrorDecision) forgetDeleted(matches func(metadata.DeletedCopy) bool) {
	if slices.ContainsFunc(d.mirror.Deleted, matches) {
		d.mirror.Deleted = slices.DeleteFunc(slices.Clone(d.mirror.Deleted), matches)
	}
}

func (d *mirrorDecision) emptyPartitions(count int) []metadata.PartitionMirror {
	return slices.Repeat([]metadata.PartitionMirror{{CaughtUpMs: d.c.opts.Now().UnixMilli()}}, count)
}

func (d *mirrorDecision) syncTopic(t *metadata.Topic, change metadata.MirrorTopicChange) ([]metadata.Record, error) {
	switch {
	case !t.BelongsTo(d.mirror.Name):
		return nil, protocol.Errorf(protocol.ErrTopicAlreadyExists, "This cluster has a topic with that name.")
	case !takesSourceChanges(t, change):
		return nil, nil
	}
	resource := metadata.ConfigResource{Type: metadata.TopicResource, Name: t.Name}
	records, err := d.c.alterConfig(d.m, d.budget, resource, settingChanges(d.m.Config(resource.Type, t.Name), t.Mirror, change))
	if err != nil {
		return nil, err
	}
	records = d.c.withTopicKeys(d.m, records)
	next := &metadata.TopicMirrorRecord{TopicID: t.ID, TopicMirror: *t.Mirror}
	next.Settings = change.Settings
	if more := int(change.Partitions) - len(t.Partitions); more > 0 {
		added, err := d.addPartitions(&metadata.NewPartitions{Topic: t.Name, Count: change.Partitions})
		if err != nil {
			return nil, err
		}
		d.tenants.Count(t.Name, tenant.Use{Partitions: int64(more)})
		next.Partitions = slices.Concat(next.Partitions, d.emptyPartitions(more))
		records = append(records, added)
	}
	return append(records, next), nil
}

// isOwnRetention reports whether a key decides on old records that the topic keeps, and the source may not.
func isOwnRetention(m *metadata.TopicMirror, key string) bool {
	return m.KeepsOlder && (key == "retention.ms" || key == "retention.bytes" || key == "cleanup.policy")
}

// settingChanges returns what the source has changed since it was last seen, for the keys in which the two clusters were
// equal. The source can turn encryption and auditing on, and never off.
func settingChanges(here map[string]string, m *metadata.TopicMirror, source metadata.MirrorTopicChange) (changes []metadata.ConfigChange) {
	before, now := m.Settings, source.Settings
	follows := func(key string) bool {
		value, isSet := here[key]
		wasEqual := value == before[key] || (!isSet && slices.Contains(source.DefaultKeys, key))
		return wasEqual && !isOwnRetention(m, key)
	}
	for _, key := range slices.Sorted(maps.Keys(now)) {
		if old, wasSet := before[key]; follows(key) && (!wasSet || old != now[key]) {
			changes = append(changes, metadata.ConfigChange{Name: key, Value: new(now[key])})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if _, stays := now[key]; !stays && follows(key) && !metadata.IsProtective(metadata.TopicResource, key) {
			changes = append(changes, metadata.ConfigChange{Name: key, Op: metadata.ConfigDelete})
		}
	}
	return changes
}

// reverseTopic notes the source's settings, so that only their later changes follow. It takes only the protections, which must hold
// before the first record is copied.
func (d *mirrorDecision) reverseTopic(t *metadata.Topic, change metadata.MirrorTopicChange) ([]metadata.Record, error) {
	if t == nil || t.ID != change.ID || t.IsMirror() {
		return nil, invalidRequest("The topic '%s' has another id, or is a mirror already.", change.Name)
	}
	next := metadata.TopicMirror{Mirror: d.mirror.Name, SinceMs: d.c.opts.Now().UnixMilli(), Reason: "it has not been compared with its new source yet",
		Differs: true, Settings: change.Settings, KeepsOlder: change.KeepsOlder}
	if t.Mirror != nil {
		next.Partitions = t.Mirror.Partitions // a failover may make the topic writable as it was
	}
	next.Partitions = withAllPartitions(next.Partitions, t)
	records, err := d.takeProtections(change)
	if err != nil {
		return nil, err
	}
	return append(records, d.enter(metadata.MirrorDraining, t, next, 1)...), nil
}

// takeProtections returns the records that turn on the protections which only the source's topic has.
func (d *mirrorDecision) takeProtections(source metadata.MirrorTopicChange) ([]metadata.Record, error) {
	var changes []metadata.ConfigChange
	for _, key := range metadata.ProtectiveKeys(metadata.TopicResource) {
		if metadata.IsTrue(source.Settings[key]) && !slices.Contains(source.DefaultKeys, key) {
			changes = append(changes, metadata.ConfigChange{Name: key, Value: new("true")})
		}
	}
	if len(changes) == 0 {
		return nil, nil
	}
	records, err := d.c.alterConfig(d.m, d.budget, metadata.ConfigResource{Type: metadata.TopicResource, Name: source.Name}, changes)
	if err != nil {
		return nil, err
	}
	return d.c.withTopicKeys(d.m, records), nil
}

// withAllPartitions adds entries for the partitions that a topic has got while it was writable.
func withAllPartitions(known []metadata.PartitionMirror, t *metadata.Topic) []metadata.PartitionMirror {
	added := metadata.PartitionMirror{Loss: metadata.PartitionLoss{SourceEnd: -1}}
	return slices.Concat(known, slices.Repeat([]metadata.PartitionMirror{added}, len(t.Partitions)-len(known)))
}

// changeTopic changes a topic of the mirror whose version has been checked.
func (d *mirrorDecision) changeTopic(op metadata.MirrorOp, t *metadata.Topic,
	change metadata.MirrorTopicChange) ([]metadata.Record, error) {
	state, ok := t.Mirror.StateAfter(op)
	if !ok {
		return nil, invalidRequest("The step '%s' does not fit the topic '%s', whose state is %s.", op, t.Name, t.Mirror.State)
	}
	if err := d.checkTopicChange(op, t, change); err != nil {
		return nil, err
	}
	next := *t.Mirror
	next.Partitions = slices.Clone(next.Partitions)
	var records []metadata.Record
	switch op {
	case metadata.FailTopics:
		next.Reason, next.Anew = change.Reason, change.Anew
		next.Differs = !change.IsStopped
		return d.enter(state, t, next, 1), nil
	case metadata.RestartTopics:
		d.mirror.Closed = false // a mirror that copies must also take the source's new topics
		d.mirror.AheadUntilMs = d.c.opts.Now().UnixMilli()
		next.Reason, next.Differs = "", false
		return d.enter(state, t, next, 1), nil
	case metadata.DropTopics:
		d.mirror.Closed = false
		d.mirror.AheadUntilMs = d.c.opts.Now().UnixMilli()
		return d.dropTopic(t)
	case metadata.PromoteTopics, metadata.FailOverTopics:
		if state == metadata.MirrorWritable {
			next.Reason = ""
			return d.enter(state, t, next, 1), nil
		}
		d.beginSwitch(&next, t, change, op == metadata.PromoteTopics)
		return d.enter(state, t, next, MirrorEpochMargin), nil
	case metadata.OpenTopics:
		next.Reason = ""
		for n, end := range change.Values {
			p, loss := &next.Partitions[n], change.Losses[n]
			p.End = end
			p.Loss.Aborted, p.Loss.FirstAborted = loss.Aborted, loss.FirstAborted
		}
		return d.enter(state, t, next, 1), nil
	case metadata.DrainTopics:
		next.Reason, next.Partitions = change.Reason, withAllPartitions(next.Partitions, t)
		return d.enter(state, t, next, 1), nil
	case metadata.ReturnTopics:
		d.rollBackSwitch(&next, t, change.Reason)
		return d.enter(state, t, next, raiseAbove(t, change.Values)), nil
	case metadata.RaiseEpochs:
		return raiseEpochs(t, change.Values), nil
	case metadata.NoteCaughtUp:
		for n, ms := range change.Values {
			next.Partitions[n].CaughtUpMs = ms
		}
	case metadata.NoteHole:
		next.Hole, next.HoleMs = change.Reason, d.c.opts.Now().UnixMilli()
	case metadata.NoteStaleKeys:
		next.StaleKeys = change.Reason
	case metadata.NoteLateWrite:
		next.Reason = change.Reason
	case metadata.RestoreWrites:
		records, next.Fence = d.restoreWrites(t, change.Principals)
	}
	return append(records, &metadata.TopicMirrorRecord{TopicID: t.ID, TopicMirror: next}), nil
}

// checkTopicChange checks what a change needs beyond the state of its topic.
func (d *mirrorDecision) checkTopicChange(op metadata.MirrorOp, t *metadata.Topic, change metadata.MirrorTopicChange) error {
	for n, value := range change.Values {
		isPartition := n >= 0 && int(n) < len(t.Mirror.Partitions)
		isTooHigh := (op == metadata.RaiseEpochs || op == metadata.ReturnTopics) && value > maxSourceEpoch
		if !isPartition || value < 0 || isTooHigh {
			return invalidRequest("The value %d for partition %d of '%s' is out of range.", value, n, t.Name)
		}
	}
	isFenced := func(b *metadata.Broker) bool { return b.Fenced }
	switch {
	case op == metadata.OpenTopics && len(change.Values) != len(t.Partitions):
		return invalidRequest("The step '%s' needs the end of each partition of '%s'.", op, t.Name)
	case op == metadata.DropTopics && slices.ContainsFunc(d.m.Brokers(), isFenced):
		return invalidRequest("A topic can be copied anew only while all brokers run.")
	}
	return nil
}

// beginSwitch notes the beginning of a promotion or a failover in next.
func (d *mirrorDecision) beginSwitch(next *metadata.TopicMirror, t *metadata.Topic, change metadata.MirrorTopicChange, isPlanned bool) {
	next.Planned, next.SwitchedMs = isPlanned, d.c.opts.Now().UnixMilli()
	for n := range int32(len(t.Partitions)) {
		p := &next.Partitions[n]
		loss, isKnown := change.Losses[n]
		if !isKnown {
			loss.SourceEnd = -1
		}
		p.End, p.Loss = change.Values[n], loss
		// A failover that follows an unfinished promotion keeps its epoch.
		p.OwnEpoch = cmp.Or(p.OwnEpoch, t.Partitions[n].LeaderEpoch+MirrorEpochMargin)
	}
}

// rollBackSwitch removes a promotion or a failover from next. The logs keep their records until a command truncates
// them.
func (d *mirrorDecision) rollBackSwitch(next *metadata.TopicMirror, t *metadata.Topic, reason string) {
	if next.State == metadata.MirrorDraining {
		d.forgetDeleted(func(deleted metadata.DeletedCopy) bool { return deleted.WasWritable })
		next.SinceMs = d.c.opts.Now().UnixMilli() // the source's offsets replace those that groups have committed here so far
	}
	next.Reason, next.Planned, next.SwitchedMs = reason, false, 0
	next.Partitions = make([]metadata.PartitionMirror, len(t.Partitions))
	for n, p := range t.Mirror.Partitions {
		next.Partitions[n].CaughtUpMs = p.CaughtUpMs
	}
	d.mirror.Closed = false
}

// enter returns the records that put a topic into a state and raise all its leader epochs.
func (d *mirrorDecision) enter(state metadata.MirrorState, t *metadata.Topic, next metadata.TopicMirror, raise int32) []metadata.Record {
	next.State, next.Version = state, max(d.version, next.Version+1)
	next.KeepsOlder = next.KeepsOlder || d.m.IsTiered(t.Name)
	records := []metadata.Record{&metadata.TopicMirrorRecord{TopicID: t.ID, TopicMirror: next}}
	for n, p := range t.Partitions {
		records = append(records, &metadata.LeaderEpochRecord{TopicID: t.ID, Partition: int32(n), LeaderEpoch: p.LeaderEpoch + raise})
		if p.Eligible != nil && mayLoseCommitted(&next) {
			records = append(records, clearEligibleRecord(t, n))
		}
	}
	return records
}

// raiseAbove returns by how much the leader epochs of a topic must rise to pass the source's. A failover may follow before the
// topic has copied anything, and its margin must count from there.
func raiseAbove(t *metadata.Topic, sourceEpochs map[int32]int64) int32 {
	raise := int32(1)
	for n, epoch := range sourceEpochs {
		raise = max(raise, int32(epoch)+1-t.Partitions[n].LeaderEpoch)
	}
	return raise
}

func raiseEpochs(t *metadata.Topic, sourceEpochs map[int32]int64) (records []metadata.Record) {
	for _, n := range slices.Sorted(maps.Keys(sourceEpochs)) {
		if epoch := int32(sourceEpochs[n]); epoch >= t.Partitions[n].LeaderEpoch {
			records = append(records, &metadata.LeaderEpochRecord{TopicID: t.ID, Partition: n, LeaderEpoch: epoch + mirrorEpochLead})
		}
	}
	return records
}
