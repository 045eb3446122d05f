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
	// mirrorEpochLead is how far a leader epoch is raised above the source's, so that few elections there need a change here.
	mirrorEpochLead = 10
	// mirrorEpochMargin is added when a topic stops being a mirror. The source may have had elections that this cluster has not seen.
	mirrorEpochMargin = 1000
	// maxSourceEpoch leaves room for the elections of this cluster.
	maxSourceEpoch = 1 << 30
)

func (d *mirrorDecision) changeTopics(op metadata.MirrorOp, topics []metadata.MirrorTopicChange) (records []metadata.Record, results []error) {
	results = make([]error, len(topics))
	seen := map[string]bool{}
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
	}
	return records, results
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
	case d.mirror.Closed || slices.Contains(d.mirror.Deleted, change.Name):
		return nil, invalidRequest("The mirror no longer creates it.")
	case change.ID.IsZero() || metadata.IsIDOfName(change.ID):
		return nil, invalidRequest("It has no topic id at the source.")
	case d.m.TopicByID(change.ID) != nil:
		return nil, invalidRequest("Another topic of this cluster has its id.")
	}
	if err := d.passBarrier(); err != nil {
		return nil, err
	}
	settings, kept := map[string]string{}, maps.Clone(d.mirror.Kept)
	maps.Copy(settings, change.Settings)
	for name, value := range kept {
		if key, ok := strings.CutPrefix(name, change.Name+"/"); ok {
			settings[key] = value
			delete(kept, name)
		}
	}
	t := metadata.NewTopic{Name: change.Name, Partitions: change.Partitions, ReplicationFactor: d.mirror.ReplicationFactor}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		t.Configs = append(t.Configs, metadata.ConfigEntry{Name: key, Value: new(settings[key])})
	}
	records, err := d.create(&t, &metadata.CreateTopicResult{ID: change.ID})
	if err != nil {
		return nil, err
	}
	d.mirror.Kept = kept
	return append(records, &metadata.TopicMirrorRecord{TopicID: change.ID, TopicMirror: metadata.TopicMirror{
		Mirror: d.mirror.Name, State: metadata.Mirroring, Version: d.version, SinceMs: d.c.opts.Now().UnixMilli(),
		Settings: change.Settings, Partitions: d.emptyPartitions(int(change.Partitions)),
	}}), nil
}

func (d *mirrorDecision) emptyPartitions(count int) []metadata.PartitionMirror {
	return slices.Repeat([]metadata.PartitionMirror{{CurrentMs: d.c.opts.Now().UnixMilli()}}, count)
}

func (d *mirrorDecision) syncTopic(t *metadata.Topic, change metadata.MirrorTopicChange) ([]metadata.Record, error) {
	switch {
	case !t.BelongsTo(d.mirror.Name):
		return nil, protocol.Errorf(protocol.ErrTopicAlreadyExists, "This cluster has a topic with that name.")
	case t.Mirror.State != metadata.Mirroring || t.ID != change.ID:
		return nil, nil
	}
	resource := metadata.ConfigResource{Type: metadata.TopicResource, Name: t.Name}
	records, err := d.c.alterConfig(d.m, d.tenants, resource, settingChanges(d.m.Config(resource.Type, t.Name), t.Mirror.Settings, change.Settings))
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

// settingChanges returns the changes from the source's settings before to those now, for keys that have not been changed here. The
// source can turn encryption and auditing on, and never off.
func settingChanges(here, before, now map[string]string) (changes []metadata.ConfigChange) {
	for _, key := range slices.Sorted(maps.Keys(now)) {
		if here[key] == before[key] {
			changes = append(changes, metadata.ConfigChange{Name: key, Value: new(now[key])})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if _, stays := now[key]; !stays && here[key] == before[key] && !isProtection(key) {
			changes = append(changes, metadata.ConfigChange{Name: key, Op: metadata.ConfigDelete})
		}
	}
	return changes
}

func isProtection(key string) bool {
	return key == metadata.EncryptionKey || key == metadata.AuditAccessKey
}

func (d *mirrorDecision) reverseTopic(t *metadata.Topic, change metadata.MirrorTopicChange) ([]metadata.Record, error) {
	here := d.m.Config(metadata.TopicResource, change.Name)
	if t == nil || t.ID != change.ID || t.IsMirror() || metadata.IsTrue(here["remote.storage.enable"]) {
		return nil, invalidRequest("The topic '%s' has another id, is tiered, or is a mirror already.", change.Name)
	}
	next := metadata.TopicMirror{Mirror: d.mirror.Name, SinceMs: d.c.opts.Now().UnixMilli(), Reason: "it has not been compared with its new source yet",
		Settings: maps.Clone(here), Partitions: make([]metadata.PartitionMirror, len(t.Partitions))}
	maps.DeleteFunc(next.Settings, func(key, _ string) bool { return change.Settings[key] == "" })
	return d.enter(metadata.MirrorFailed, t, next, 1), nil
}

// changeTopic changes a topic of the mirror whose version has been checked.
func (d *mirrorDecision) changeTopic(op metadata.MirrorOp, t *metadata.Topic, change metadata.MirrorTopicChange) ([]metadata.Record, error) {
	next := *t.Mirror
	next.Partitions = slices.Clone(next.Partitions)
	for n, value := range change.Values {
		if n < 0 || int(n) >= len(next.Partitions) || value < 0 || (op == metadata.RaiseEpochs && value > maxSourceEpoch) {
			return nil, invalidRequest("The value %d for partition %d of '%s' is out of range.", value, n, t.Name)
		}
	}
	isMirroring, hasFailed := next.State == metadata.Mirroring, next.State == metadata.MirrorFailed
	switch {
	case op == metadata.RaiseEpochs && (isMirroring || hasFailed):
		return raiseEpochs(t, change.Values), nil
	case op == metadata.NoteCurrent && isMirroring:
		for n, ms := range change.Values {
			next.Partitions[n].CurrentMs = ms
		}
	case op == metadata.NoteLateWrite && next.State == metadata.MirrorStopped:
		next.Reason = change.Reason
	case op == metadata.FailTopics && isMirroring:
		next.Reason, next.Anew = change.Reason, change.Anew
		return d.enter(metadata.MirrorFailed, t, next, 1), nil
	case op == metadata.FailTopics && next.State == metadata.MirrorStopping && next.Planned:
		next.Reason, next.Planned, d.mirror.Closed = change.Reason, false, false
		for n, p := range next.Partitions {
			next.Partitions[n] = metadata.PartitionMirror{CurrentMs: p.CurrentMs}
		}
		return d.enter(metadata.MirrorFailed, t, next, 1), nil
	case op == metadata.RestartTopics && hasFailed && !next.Anew:
		next.Reason = ""
		return d.enter(metadata.Mirroring, t, next, 1), nil
	case op == metadata.DropTopics && hasFailed && !d.mirror.Closed:
		if slices.ContainsFunc(d.m.Brokers(), func(b *metadata.Broker) bool { return b.Fenced }) {
			return nil, invalidRequest("A topic can be copied anew only while all brokers run.")
		}
		return d.dropTopic(t), nil
	case op == metadata.PromoteTopics && isMirroring, op == metadata.FailOverTopics && t.IsMirror():
		next.Planned = op == metadata.PromoteTopics
		for n, p := range t.Partitions { // a failover may follow a promotion that could not be finished
			next.Partitions[n].OwnEpoch = cmp.Or(next.Partitions[n].OwnEpoch, p.LeaderEpoch+mirrorEpochMargin)
			next.Partitions[n].End = change.Values[int32(n)]
		}
		return d.enter(metadata.MirrorStopping, t, next, mirrorEpochMargin), nil
	case op == metadata.OpenTopics && next.State == metadata.MirrorStopping && len(change.Values) == len(t.Partitions):
		next.Reason, next.Anew = "", false
		for n, end := range change.Values {
			next.Partitions[n].End = end
		}
		return d.enter(metadata.MirrorStopped, t, next, 1), nil
	default:
		return nil, invalidRequest("The step '%s' does not fit the topic '%s', whose state is %s.", op, t.Name, next.State)
	}
	return []metadata.Record{&metadata.TopicMirrorRecord{TopicID: t.ID, TopicMirror: next}}, nil
}

// enter returns the records that put a topic into a state and raise all its leader epochs.
func (d *mirrorDecision) enter(state metadata.MirrorState, t *metadata.Topic, next metadata.TopicMirror, raise int32) []metadata.Record {
	next.State, next.Version = state, max(d.version, next.Version+1)
	records := []metadata.Record{&metadata.TopicMirrorRecord{TopicID: t.ID, TopicMirror: next}}
	for n, p := range t.Partitions {
		records = append(records, &metadata.LeaderEpochRecord{TopicID: t.ID, Partition: int32(n), LeaderEpoch: p.LeaderEpoch + raise})
		if p.Eligible != nil {
			records = append(records, clearEligibleRecord(t, n))
		}
	}
	return records
}

func raiseEpochs(t *metadata.Topic, sourceEpochs map[int32]int64) (records []metadata.Record) {
	for _, n := range slices.Sorted(maps.Keys(sourceEpochs)) {
		if epoch := int32(sourceEpochs[n]); epoch >= t.Partitions[n].LeaderEpoch {
			records = append(records, &metadata.LeaderEpochRecord{TopicID: t.ID, Partition: n, LeaderEpoch: epoch + mirrorEpochLead})
		}
	}
	return records
}

// dropTopic deletes a topic, and keeps its own settings for the mirror topic that replaces it.
func (d *mirrorDecision) dropTopic(t *metadata.Topic) []metadata.Record {
	kept := map[string]string{}
	maps.Copy(kept, d.mirror.Kept)
	for key, value := range d.m.Config(metadata.TopicResource, t.Name) {
		if value != t.Mirror.Settings[key] || isProtection(key) {
			kept[t.Name+"/"+key] = value
		}
	}
	if t.IsEncrypted() {
		kept[t.Name+"/"+metadata.EncryptionKey] = "true"
	}
	d.mirror.Kept, d.mirror.Barrier = kept, d.version
	return []metadata.Record{&metadata.RemoveTopicRecord{ID: t.ID}}
}
