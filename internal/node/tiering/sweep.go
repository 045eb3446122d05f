package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
)

// deletionsPerCheck is how many objects a sweep deletes before it looks for a takeover again.
const deletionsPerCheck = 1000

// CollectGarbage deletes the objects that neither the last GC snapshot nor the current metadata lists, and then writes a new GC
// snapshot. Only the broker with the lowest live id runs it, DeleteDelay after that snapshot. The result more is always false.
// Nothing else deletes objects.
//
// The GC snapshot is a metadata snapshot. An object's name has the GC round in which its upload began. The controller refuses to
// commit an object from a round below Floor. So such an object is garbage unless the snapshot lists it. The claims are listed well
// after the snapshot was written. So a cluster that takes the object store over is either seen here, or has seen the snapshot.
func (m *Manager) CollectGarbage(ctx context.Context) (more bool, err error) {
	b := m.image.Load().BucketOwnership()
	if !m.isKeeper() || b.GCSnapshot != "" && m.opts.Now().Sub(time.UnixMilli(b.GCSnapshotMs)) < m.opts.Settings().DeleteDelay {
		return false, nil
	}
	checkpoints, err := m.checkIsNewest(ctx)
	if err != nil {
		return false, err
	}
	mark, err := m.readOwnCheckpoint(ctx, checkpoints, b.GCSnapshot, m.image.Load().OperatorKey() != "")
	switch _, isLocked := errors.AsType[*keys.UnknownKeyError](err); {
	case isLoss(err), isLocked, errors.Is(err, errInClear): // the next mark does the work
	case err != nil:
		return false, err
	default:
		garbage, err := m.findGarbage(ctx, mark.image, b.GCSnapshot, checkpoints)
		if err == nil {
			err = m.deleteAll(ctx, garbage)
		}
		if err != nil {
			return false, err
		}
	}
	return false, m.writeCheckpoint(ctx, true)
}

// parseObjectName returns the id in a key that [ObjectName] has made.
func parseObjectName(key string) (id metadata.ObjectID, ok bool) {
	var p metadata.PartitionID
	var c metadata.RemoteSegment
	var topic []byte
	fmt.Sscanf(key, dataPrefix+"%x/%x/%x-%x-%x-%x", &topic, &p.Partition, &c.BaseOffset, &c.ID.Generation, &c.ID.Round, &c.ID.Random)
	copy(p.TopicID[:], topic)
	return c.ID, key == ObjectName(p, &c)
}

// findGarbage returns the keys that a mark frees, with the earlier checkpoints first. Of older generations it takes only what the
// cluster has inherited, unless the operator has said otherwise: the rest may be the only copy of their last records.
func (m *Manager) findGarbage(ctx context.Context, mark *metadata.Image, markKey string, checkpoints []checkpointName) (garbage []string, err error) {
	image, b, takesOlder := m.image.Load(), mark.BucketOwnership(), m.opts.Settings().DeleteOlderGenerations
	b.Floor = min(b.Floor, image.BucketOwnership().Floor)
	if b.Generation != image.BucketOwnership().Generation {
		return nil, nil
	}
	for _, n := range checkpoints {
		if n.Key < markKey && n.Key != b.Restored && (n.isOf(b) || takesOlder) {
			garbage = append(garbage, n.Key)
		}
	}
	needed := map[metadata.ObjectID]bool{}
	for _, l := range slices.AppendSeq(slices.Collect(mark.RemoteLogs()), image.RemoteLogs()) {
		for _, c := range l.Segments {
			needed[c.ID] = true
		}
	}
	inherited, err := m.readInherited(ctx, b)
	if err != nil {
		return nil, err
	}
	objects, err := m.opts.Store.List(ctx, dataPrefix)
	unknown := 0
	for _, o := range objects {
		switch id, isOurs := parseObjectName(o.Key); {
		case !isOurs, needed[id], id.Generation > b.Generation, id.Generation == b.Generation && id.Round >= b.Floor:
		case id.Generation == b.Generation, inherited[id], takesOlder:
			garbage = append(garbage, o.Key)
		default:
			unknown++
		}
	}
	if unknown > 0 {
		m.opts.Logger.Info("Objects that only the cluster before the restore has known are kept", "objects", unknown,
			"do", "set barnabas.remote.storage.delete.older.generations=true to delete them")
	}
	return garbage, err
}

func (m *Manager) readInherited(ctx context.Context, b metadata.BucketOwnership) (map[metadata.ObjectID]bool, error) {
	if b.Generation == 1 {
		return nil, nil
	}
	inherited := map[metadata.ObjectID]bool{}
	claims, err := listClaims(ctx, m.opts.Store)
	for _, c := range slices.DeleteFunc(claims, func(c claim) bool { return !c.isOf(b) }) {
		body, err := readWhole(ctx, m.opts.Store, c.Object)
		if err != nil && !isLoss(err) {
			return nil, err
		}
		for key := range strings.FieldsSeq(string(body)) {
			if id, ok := parseObjectName(key); ok {
				inherited[id] = true
			}
		}
	}
	return inherited, err
}

func (m *Manager) deleteAll(ctx context.Context, garbage []string) error {
	for some := range slices.Chunk(garbage, deletionsPerCheck) {
		if err := m.checkOwnership(ctx); err != nil {
			return err
		}
		err := inParallel(some, m.opts.Settings().CopyThreads, func(key string) error {
			err := m.opts.Store.Delete(ctx, key)
			m.Deletes.count(0, err)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
