package tiering

import (
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DroppedRecords is what the store still has of the records below the start offset of a remote log.
type DroppedRecords struct {
	metadata.RemoteLogExtension // without Objects
	patches                     []patch
	remoteSize                  int64 // of the present remote log
}

// Describe returns the figures for a plan.
func (d *DroppedRecords) Describe() adminapi.UndeletedRange {
	r := adminapi.UndeletedRange{Partition: d.Partition, OffsetRange: d.OffsetRange, OldestMs: d.patches[0][0].OldestMs}
	for _, gap := range d.Accepted {
		r.Missing += gap.To - gap.From
	}
	for _, o := range slices.Concat(d.patches...) {
		r.Bytes += o.Size
	}
	return r
}

// TotalSize returns the size of the remote log with these records.
func (d *DroppedRecords) TotalSize() int64 { return d.remoteSize + d.Describe().Bytes }

// topicHistory has the earlier states of the remote logs of one topic. Any goroutine may use it.
type topicHistory struct {
	*history
	topic *metadata.Topic

	statesMu sync.Mutex
	states   map[int][]metadata.RemoteLog // by the index of the snapshot, and by partition
}

// state returns a remote log in the snapshot with an index. It is zero if the snapshot is of no use, or lacks the topic.
func (h *topicHistory) state(ctx context.Context, index int, partition int32) (*metadata.RemoteLog, error) {
	h.statesMu.Lock()
	defer h.statesMu.Unlock()
	if h.states[index] == nil {
		logs, err := h.readStates(ctx, index)
		if err != nil {
			return nil, err
		}
		h.states[index] = logs
	}
	return &h.states[index][partition], nil
}

// tieredState returns the newest state with an index from index to below end in which the partition was tiered. It does not exist
// if there is none. Tiering may have been turned off for a while, so only a snapshot without the topic ends the search.
func (h *topicHistory) tieredState(ctx context.Context, index, end int, partition int32) (*metadata.RemoteLog, error) {
	for ; index < end; index++ {
		state, err := h.state(ctx, index, partition)
		if err != nil || (state.Exists && state.Backup == nil) || state.TopicID.IsZero() {
			return state, err
		}
	}
	return new(metadata.RemoteLog), nil
}

// maxSkippedSnapshots is how many unusable snapshots in a row the one before them stands for.
const maxSkippedSnapshots = 3

func (h *topicHistory) readStates(ctx context.Context, index int) ([]metadata.RemoteLog, error) {
	logs := make([]metadata.RemoteLog, len(h.topic.Partitions))
	for _, name := range h.names[index:min(index+1+maxSkippedSnapshots, len(h.names))] {
		image, err := h.image(ctx, name)
		if err != nil {
			return nil, err
		}
		if image == nil {
			continue
		}
		if image.TopicByID(h.topic.ID) == nil && image.DeletedTopic(h.topic.ID) == nil {
			break
		}
		for n := range logs {
			logs[n] = image.RemoteLog(metadata.PartitionID{TopicID: h.topic.ID, Partition: int32(n)})
		}
		if d := image.DeletedTopic(h.topic.ID); d != nil {
			for _, l := range d.RemoteLogs {
				logs[l.Partition] = *l
			}
		}
		break
	}
	return logs, nil
}

// collectionMargin is how long before a garbage collection the objects that it may delete count as gone.
const collectionMargin = 10 * time.Minute

// usableSnapshots returns the snapshots from the last one before sinceMs on. If a garbage collection is near, it leaves out those
// before the GC snapshot: their objects could be deleted between the search and the commit.
func (m *Manager) usableSnapshots(names []snapshotName, sinceMs int64) []snapshotName {
	b := m.image.Load().BucketOwnership()
	isCollectionNear := m.opts.Now().Sub(time.UnixMilli(b.GCSnapshotMs)) >= m.opts.Settings().DeleteDelay-collectionMargin
	oldest := slices.IndexFunc(names, func(n snapshotName) bool {
		return n.timeMs <= sinceMs || (isCollectionNear && n.Key == b.GCSnapshot.Key)
	})
	if oldest < 0 {
		return names
	}
	return names[:oldest+1]
}

// FindDropped returns the records that the partitions of a tiered topic have dropped, as far as a metadata snapshot names
// them and the store has them. It looks back to the last snapshot before sinceMs. It changes nothing.
func (m *Manager) FindDropped(ctx context.Context, t *metadata.Topic, sinceMs int64) ([]*DroppedRecords, error) {
	if m.opts.Store == nil {
		return nil, rejection(ErrNoStore)
	}
	if err := m.checkOwnership(ctx); err != nil {
		return nil, rejection(err)
	}
	all, err := m.readHistory(ctx)
	if err != nil {
		return nil, rejection(err)
	}
	all.names = m.usableSnapshots(all.names, sinceMs)
	h := &topicHistory{history: all, topic: t, states: map[int][]metadata.RemoteLog{}}
	image := m.image.Load()
	var shortened []*metadata.RemoteLog
	for n := range t.Partitions {
		if l := m.remoteLog(metadata.PartitionID{TopicID: t.ID, Partition: int32(n)}); l.StartOffset > 0 {
			shortened = append(shortened, &l)
		}
	}
	found := make([]*DroppedRecords, len(t.Partitions))
	err = inParallel(shortened, forSmallRequests(m.opts.Settings().ReaderThreads), func(present *metadata.RemoteLog) error {
		s, err := m.partitionStore(image, present.PartitionID)
		if err == nil {
			found[present.Partition], err = h.findDropped(ctx, s, present)
		}
		return err
	})
	return slices.DeleteFunc(found, func(d *DroppedRecords) bool { return d == nil }), rejection(err)
}

// findDropped returns nil if nothing can come back.
//
// It goes forward in time. Each step takes the newest snapshot that begins below the next offset, because that one reaches
// furthest. Start offsets rise with time, so a binary search finds it. It also shows if a failback has replaced records
// that an earlier step has found.
func (h *topicHistory) findDropped(ctx context.Context, s partitionStore, present *metadata.RemoteLog) (*DroppedRecords, error) {
	listed, err := s.list(ctx)
	if err != nil {
		return nil, err
	}
	d := &DroppedRecords{remoteSize: present.Size()}
	d.PartitionID, d.To = present.PartitionID, present.StartOffset
	var found []*metadata.RemoteObject
	next := int64(-1)
	for newer := len(h.names); newer > 0; { // the snapshots from the index newer on have been used
		i := sort.Search(newer, func(i int) bool {
			state, readErr := h.tieredState(ctx, i, newer, present.Partition)
			if readErr != nil {
				err = readErr
			}
			return err != nil || !state.Exists || state.StartOffset < next
		})
		if err != nil {
			return nil, err
		}
		if i == newer && next >= d.To {
			break
		}
		i = min(i, newer-1)
		state, err := h.tieredState(ctx, i, newer, present.Partition)
		if err != nil {
			return nil, err
		}
		newer = i
		if len(state.Objects) == 0 || !isEarlierStateOf(state, present) {
			continue
		}
		soFar := &metadata.RemoteLog{Objects: found, Epochs: d.Epochs}
		if state.StartOffset < next && (state.EndOffset() < next || !isEarlierStateOf(soFar, state)) {
			next, found = state.StartOffset, sliceObjects(found, 0, state.StartOffset)
		}
		wanted := metadata.OffsetRange{From: max(next, state.StartOffset), To: min(state.EndOffset(), d.To)}
		intact, _, err := s.findIntactParts(ctx, state, search{OffsetRange: wanted, object: new(metadata.RemoteObject)}, listed)
		if err != nil {
			return nil, err
		}
		found = append(found, intact...)
		d.Epochs = slices.DeleteFunc(d.Epochs, func(e metadata.EpochStart) bool { return e.StartOffset >= next })
		d.Epochs = append(d.Epochs, state.Epochs...)
		next = max(next, wanted.To)
	}
	if len(found) == 0 {
		return nil, nil
	}
	d.patches, d.From = splitAtGaps(found), found[0].BaseOffset
	d.Epochs = slices.DeleteFunc(d.Epochs, func(e metadata.EpochStart) bool { return e.StartOffset >= d.To })
	for i, p := range d.patches {
		gap := metadata.OffsetRange{From: p[len(p)-1].EndOffset, To: d.To}
		if i+1 < len(d.patches) {
			gap.To = d.patches[i+1][0].BaseOffset
		}
		if gap.From < gap.To {
			d.Accepted = append(d.Accepted, gap)
		}
	}
	return d, nil
}

// PrepareExtensions uploads the manifests through which remote logs reach dropped records again. The controller accepts only new
// objects, and a garbage collection spares a partition that has got a new manifest since it was judged.
func (m *Manager) PrepareExtensions(ctx context.Context, dropped []*DroppedRecords) ([]metadata.RemoteLogExtension, error) {
	err := inParallel(dropped, forSmallRequests(m.opts.Settings().CopyThreads), func(d *DroppedRecords) error {
		u, err := m.newUploader(ctx, d.PartitionID)
		if err != nil {
			return err
		}
		for _, entries := range d.patches {
			manifests, err := u.fold(ctx, nil, entries, slices.MaxFunc(entries, compareHeights).Height+1)
			if err != nil {
				return err
			}
			d.Objects = append(d.Objects, manifests...)
		}
		return nil
	})
	extensions := make([]metadata.RemoteLogExtension, len(dropped))
	for i, d := range dropped {
		extensions[i] = d.RemoteLogExtension
	}
	return extensions, rejection(err)
}

// TopicsWithoutObjects returns those of the topics for which the cluster's own store lists no object.
func (m *Manager) TopicsWithoutObjects(ctx context.Context, topics []protocol.UUID) (empty []protocol.UUID, _ error) {
	if m.opts.Store == nil {
		return nil, ErrNoStore
	}
	if err := m.checkOwnership(ctx); err != nil {
		return nil, unlessIntended(err)
	}
	for _, id := range topics {
		hasObjects, err := hasObjectsUnder(ctx, m.opts.Store, topicPrefix(id))
		if err != nil {
			return nil, err
		}
		if !hasObjects {
			empty = append(empty, id)
		}
	}
	return empty, nil
}

// hasObjectsUnder reports whether the store lists a remote segment or a manifest under prefix.
func hasObjectsUnder(ctx context.Context, store objectstore.Store, prefix string) (isFound bool, _ error) {
	err := store.Scan(ctx, prefix, func(o objectstore.Object) error {
		if _, _, isOurs := parseObjectKey(o.Key); !isOurs {
			return nil
		}
		isFound = true
		return errors.New("one object is enough")
	})
	if isFound {
		return true, nil
	}
	return false, err
}

// DeleteObjectsOf deletes the objects of a purged topic, and reports whether a list of the store had none. version is that
// of an image with the purge. Unless the newest metadata snapshot is as new, it first writes one, so that a restore needs none of them.
func (m *Manager) DeleteObjectsOf(ctx context.Context, topic protocol.UUID, version int64) (isDone bool, _ error) {
	if m.opts.Store == nil {
		return false, ErrNoStore
	}
	if err := m.checkOwnership(ctx); err != nil {
		return false, err
	}
	s := sweep{m: m, own: ownerOf(m.image.Load().BucketOwnership())}
	count := 0
	deleteFound := func() error {
		if len(s.garbage) == 0 {
			return nil
		}
		if m.image.Load().BucketOwnership().Newest.Version < version {
			if err := m.writeSnapshot(ctx, s.own, false); err != nil {
				return err
			}
		}
		if !slices.Contains(m.image.Load().PurgedTopics(), topic) { // a mirror can bring the id back
			s.garbage = nil
		}
		return s.deleteGarbage(ctx)
	}
	err := m.opts.Store.Scan(ctx, topicPrefix(topic), func(o objectstore.Object) error {
		if _, _, isOurs := parseObjectKey(o.Key); !isOurs {
			return nil
		}
		s.garbage = append(s.garbage, o.Key)
		count++
		if len(s.garbage) < deletionsPerCheck {
			return nil
		}
		return deleteFound()
	})
	if err == nil {
		err = deleteFound()
	}
	if err == nil {
		err = s.leftErr
	}
	return err == nil && count == 0, err
}
