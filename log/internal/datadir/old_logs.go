package datadir

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// An old log is a directory beside the logs whose records are out of service, and may still be needed. Its name ends like that of a stray
// log, so Apache Kafka and earlier versions leave it alone. The name also has all that is known of it, so it needs no room on the disk,
// and one rename creates it.

// OldLogKind says why an old log is still there.
type OldLogKind int8

// The kinds of old logs. Each comment has the part of the name between <topic>-<partition>. and -stray.
const (
	// Kept is the synced log of a deleted topic, which can be undeleted. The numbers are hexadecimal:
	// <random>kept<time>x<start>x<high watermark>x<end>x<last leader epoch + 1>x<clean below>x<removed below>x<may be short>
	Kept OldLogKind = iota
	// Stale is the whole log of a follower that may have missed a tombstone or a transaction marker, and copies its partition again:
	// <random>stale<start>x<high watermark>x<end>x<last leader epoch>x<state>
	Stale
	// Aside has the segments of a tiered replica that has begun again at a higher offset, until their records are seen in the object store:
	// aside<start>x<end>x<random>
	Aside
	// Saved has acknowledged records that no log in service may have. Only an operator deletes it: saved<anything>
	Saved

	keptFormat  = "kept%xx%xx%xx%xx%xx%xx%xx%x" + StraySuffix
	staleFormat = "stale%dx%dx%dx%dx%d" + StraySuffix
	AsideFormat = "aside%dx%dx%x" + StraySuffix
	SavedPrefix = "saved"
)

// OldLog describes an old log. The fields that its name lacks are zero.
type OldLog struct {
	Kind                    OldLogKind
	DataDir, Path           string
	protocol.TopicPartition // after a restart, a very long topic name is shortened
	TopicID                 protocol.UUID

	StartOffset, HighWatermark, EndOffset int64
	LastEpoch                             int32 // the leader epoch of the last record, or -1
	Bounds                                CompactionBounds
	KeptMs                                int64
	MayBeShort                            bool // it was kept after an unclean stop, before the controller could take it out of the ISR
	State                                 StaleState
}

// StaleState says what a stale log is still good for. The numbers are in the names of directories.
type StaleState int

// The states of a stale log.
const (
	StaleOriginal StaleState = iota // it returns to service if the replica must lead with an incomplete copy
	StaleAttempt                    // it is an incomplete copy that was to replace the original
	StaleReplaced                   // the copy has caught up with a leader, so it may have joined the ISR and acknowledged records
)

// IsReplaced reports whether the copy of a stale log has caught up with a leader.
func (o OldLog) IsReplaced() bool { return o.State == StaleReplaced }

// Suffix returns the end of the name of a kept or a stale log.
func (o OldLog) Suffix() string {
	if o.Kind == Stale {
		return fmt.Sprintf(staleFormat, o.StartOffset, o.HighWatermark, o.EndOffset, o.LastEpoch, o.State)
	}
	doubt := 0
	if o.MayBeShort {
		doubt = 1
	}
	return fmt.Sprintf(keptFormat, o.KeptMs, o.StartOffset, o.HighWatermark, o.EndOffset, o.LastEpoch+1, o.Bounds.CleanBelow, o.Bounds.RemovedBelow, doubt)
}

// AsSaved returns what a stale log or a directory that was set aside becomes if it is left to the operator.
func (o OldLog) AsSaved() OldLog {
	before, id, _ := strings.CutLast(o.Path, ".")
	if o.Kind == Stale {
		id = id[:strings.LastIndex(id, "stale")] + StraySuffix
	}
	o.Kind, o.Path = Saved, before+"."+SavedPrefix+strings.TrimPrefix(id, "aside")
	return o
}

// ReadOldLog describes a stray directory, and reports whether it is an old log.
func (d *Dir) ReadOldLog(name string, tp protocol.TopicPartition) (o OldLog, isOld bool) {
	o = OldLog{DataDir: d.Path, Path: filepath.Join(d.Path, name), TopicPartition: tp}
	_, id, _ := strings.CutLast(name, ".")
	matches := func(format string, fields ...any) bool {
		word, _, _ := strings.Cut(format, "%")
		_, err := fmt.Sscanf(id[max(0, strings.LastIndex(id, word)):], format, fields...)
		return err == nil
	}
	var doubt int
	switch {
	case matches(keptFormat, &o.KeptMs, &o.StartOffset, &o.HighWatermark, &o.EndOffset, &o.LastEpoch, &o.Bounds.CleanBelow, &o.Bounds.RemovedBelow, &doubt):
		o.Kind, o.LastEpoch, o.MayBeShort = Kept, o.LastEpoch-1, doubt != 0
	case matches(staleFormat, &o.StartOffset, &o.HighWatermark, &o.EndOffset, &o.LastEpoch, &o.State):
		o.Kind = Stale
	case matches(AsideFormat, &o.StartOffset, &o.EndOffset, new([]byte)):
		o.Kind = Aside
	default:
		o.Kind = Saved
		return o, strings.HasPrefix(id, SavedPrefix)
	}
	// A kept log is found only by its topic id. For segments that were set aside, a missing id means no proof, so they stay.
	var err error
	o.TopicID, err = checkpoint.ReadPartitionMetadata(d.FS, o.Path)
	return o, err == nil || o.Kind == Aside || (o.Kind == Stale && vfs.IsNotExist(err))
}

// OldLogs lists the old logs of a node. Any goroutine may use it.
type OldLogs struct {
	mu     sync.Mutex // a leaf lock
	byKind [Saved + 1]map[replicaKey][]OldLog
}

type replicaKey struct {
	topicID   protocol.UUID
	partition int32
}

// Add lists an old log, unless it is listed already.
func (all *OldLogs) Add(o OldLog) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKind[o.Kind] == nil {
		all.byKind[o.Kind] = map[replicaKey][]OldLog{}
	}
	if logs, key := all.byKind[o.Kind], (replicaKey{o.TopicID, o.Partition}); !slices.Contains(logs[key], o) {
		logs[key] = append(logs[key], o)
	}
}

// Remove takes an old log off the list, and reports whether it was there.
func (all *OldLogs) Remove(o OldLog) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	logs, key := all.byKind[o.Kind], replicaKey{o.TopicID, o.Partition}
	i := slices.Index(logs[key], o)
	if i < 0 {
		return false
	}
	logs[key] = slices.Delete(logs[key], i, i+1)
	if len(logs[key]) == 0 {
		delete(logs, key)
	}
	return true
}

// Has reports whether there is an old log of a kind.
func (all *OldLogs) Has(kind OldLogKind) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.byKind[kind]) > 0
}

// Of returns the old logs of one kind that belong to a partition. The topic's name counts only if there is no id.
func (all *OldLogs) Of(kind OldLogKind, topicID protocol.UUID, tp protocol.TopicPartition) []OldLog {
	all.mu.Lock()
	defer all.mu.Unlock()
	logs := slices.Clone(all.byKind[kind][replicaKey{topicID, tp.Partition}])
	return slices.DeleteFunc(logs, func(o OldLog) bool { return topicID.IsZero() && o.Topic != tp.Topic })
}

// List returns the old logs of one kind, by partition and offset.
func (all *OldLogs) List(kind OldLogKind) []OldLog {
	all.mu.Lock()
	logs := slices.Concat(slices.Collect(maps.Values(all.byKind[kind]))...)
	all.mu.Unlock()
	slices.SortFunc(logs, func(a, b OldLog) int {
		return cmp.Or(ComparePartitions(a.TopicPartition, b.TopicPartition), cmp.Compare(a.StartOffset, b.StartOffset), cmp.Compare(a.Path, b.Path))
	})
	return logs
}
