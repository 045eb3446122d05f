package tiering

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A checkpoint is all metadata of the cluster. Its key is the generation, the version of the image, the revision of the bucket, the
// claim and a random number, so the newest comes last in a list. It has a byte for its form, and one frame with its time in
// milliseconds and the records.
const (
	statePrefix      = "v1/state/"
	checkpointFormat = statePrefix + "%08x-%016x-%016x-%016x-%016x"

	clearCheckpoint  = 1
	sealedCheckpoint = 2 // with the operator's key

	maxStateSize = 1 << 30 // of a checkpoint or a claim
)

var errStaleMetadata = errors.New("the object store has newer metadata than this cluster, which may have started from an old copy of its disks: " +
	"restore it with `barnabas cluster restore`, or keep its state with `barnabas cluster recover`")

var errInClear = errors.New("the checkpoint is in clear, so any writer of the store could have made it")

type checkpointName struct {
	claim
	version, revision int64
}

// listCheckpoints returns the checkpoints, the oldest first.
func listCheckpoints(ctx context.Context, store objectstore.Store) (names []checkpointName, err error) {
	objects, err := store.List(ctx, statePrefix)
	for _, o := range objects {
		n, random := checkpointName{claim: claim{Object: o}}, uint64(0)
		fmt.Sscanf(o.Key, checkpointFormat, &n.generation, &n.version, &n.revision, &n.id, &random)
		if o.Key == fmt.Sprintf(checkpointFormat, n.generation, n.version, n.revision, n.id, random) {
			names = append(names, n)
		}
	}
	return names, err
}

// checkpoint is an image, and the time at which it was the cluster's.
type checkpoint struct {
	image *metadata.Image
	time  time.Time
}

func checkpointCipher(name string, ring ...keys.Key) *keys.Cipher {
	return keys.NewCipher("checkpoint "+name, ring...)
}

// write puts the checkpoint into the store, and returns its key. Without the cluster's key it leaves out all secrets.
func (c checkpoint) write(ctx context.Context, store objectstore.Store, operatorKeys *keys.Source, random uint64) (string, error) {
	b := c.image.BucketOwnership()
	f := framer{name: fmt.Sprintf(checkpointFormat, b.Generation, c.image.Version(), b.Revision, b.Claim, random)}
	form, records := byte(clearCheckpoint), c.image.RecordsWithoutSecrets(config.IsSensitiveKey)
	if id := c.image.OperatorKey(); id != "" {
		ring := operatorKeys.Known()
		i := slices.Index(ring.IDs(), id)
		if i < 0 {
			return "", fmt.Errorf("this node lacks the key %s", id)
		}
		form, records, f.cipher = sealedCheckpoint, c.image.Records(), checkpointCipher(f.name, ring[i])
	}
	content := binary.BigEndian.AppendUint64(nil, uint64(c.time.UnixMilli()))
	for r := range records {
		content = metadata.AppendRecord(content, r)
	}
	return f.name, putAndReadBack(ctx, store, f.name, f.appendFrame([]byte{form}, content))
}

// putAndReadBack writes an object, and compares its end.
func putAndReadBack(ctx context.Context, store objectstore.Store, key string, body []byte) error {
	end := make([]byte, min(len(body), 4096))
	err := store.Put(ctx, key, body)
	if err == nil {
		err = store.Read(ctx, key, int64(len(body)-len(end)), end)
	}
	if err == nil && !bytes.HasSuffix(body, end) {
		err = fmt.Errorf("%s: %w", key, errDamaged)
	}
	return err
}

func readWhole(ctx context.Context, store objectstore.Store, o objectstore.Object) ([]byte, error) {
	if o.Size <= 0 || o.Size > maxStateSize {
		return nil, fmt.Errorf("%s has %d bytes: %w", o.Key, o.Size, errDamaged)
	}
	body := make([]byte, o.Size)
	return body, store.Read(ctx, o.Key, 0, body)
}

// isLoss reports whether the store has answered, and no longer has the object as it was written.
func isLoss(err error) bool {
	return errors.Is(err, errDamaged) || errors.Is(err, objectstore.ErrNotFound)
}

// readCheckpoint fails with a [keys.UnknownKeyError] if it lacks the key. The image has an operator's key only if the checkpoint
// was sealed, and so is authentic. With needsSeal, any other fails with errInClear before it is decoded.
func readCheckpoint(ctx context.Context, store objectstore.Store, operatorKeys *keys.Source, n checkpointName, needsSeal bool) (c checkpoint, err error) {
	body, err := readWhole(ctx, store, n.Object)
	if err != nil {
		return c, err
	}
	f := framer{name: n.Key}
	if body[0] == sealedCheckpoint {
		id := keys.IDOf(body[1:])
		if _, isKnown := operatorKeys.Known().Find(id); !isKnown && id != (keys.ID{}) {
			return c, fmt.Errorf("%s: %w, which this node lacks: see barnabas.encryption.key.file", n.Key, &keys.UnknownKeyError{ID: id})
		}
		f.cipher = checkpointCipher(n.Key, operatorKeys.Known()...)
	}
	content, err := f.open(body[1:], 1)
	if err != nil || len(content) < 8 {
		return c, fmt.Errorf("%s: %w", n.Key, errDamaged)
	}
	if needsSeal && f.cipher == nil {
		return c, fmt.Errorf("%s: %w", n.Key, errInClear)
	}
	c.time = time.UnixMilli(int64(binary.BigEndian.Uint64(content)))
	draft := metadata.NewDraft(metadata.EmptyImageWith(operatorKeys))
	for content = content[8:]; len(content) > 0; {
		var r metadata.Record
		if r, content, err = metadata.ParseRecord(content); err == nil {
			err = draft.Apply(r)
		}
		if err != nil {
			return c, fmt.Errorf("%s: %w", n.Key, err)
		}
	}
	if c.image, _ = draft.Finish(n.version); f.cipher == nil && c.image.OperatorKey() != "" {
		return c, fmt.Errorf("%s: %w", n.Key, errDamaged)
	}
	return c, nil
}

// readOwnCheckpoint reads a checkpoint that the cluster's metadata names.
func (m *Manager) readOwnCheckpoint(ctx context.Context, listed []checkpointName, key string, needsSeal bool) (checkpoint, error) {
	i := slices.IndexFunc(listed, func(n checkpointName) bool { return n.Key == key })
	if i < 0 {
		return checkpoint{}, fmt.Errorf("%s: %w", key, objectstore.ErrNotFound)
	}
	return readCheckpoint(ctx, m.opts.Store, m.opts.OperatorKeys, listed[i], needsSeal)
}

// keyReadTimeout leaves time for the answer to `barnabas key status` while the store does not answer.
const keyReadTimeout = 5 * time.Second

// MetadataSnapshotKey asks the store which operator's key a restore would need now. It returns nil if the cluster uses no store.
func (m *Manager) MetadataSnapshotKey(ctx context.Context) *metadata.MetadataSnapshotKey {
	if m.opts.Store == nil {
		for range m.image.Load().RemoteLogs() {
			return &metadata.MetadataSnapshotKey{Problem: ErrNoStore.Error()}
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, keyReadTimeout)
	defer cancel()
	id, err := m.readNewestCheckpointKey(ctx)
	if err != nil {
		return &metadata.MetadataSnapshotKey{Problem: config.HideURLSecrets(err.Error())}
	}
	return &metadata.MetadataSnapshotKey{Key: id.String()}
}

// readNewestCheckpointKey reads only the start of the cluster's newest checkpoint.
func (m *Manager) readNewestCheckpointKey(ctx context.Context) (keys.ID, error) {
	listed, err := listCheckpoints(ctx, m.opts.Store)
	if err != nil {
		return keys.ID{}, err
	}
	b := m.image.Load().BucketOwnership()
	listed = slices.DeleteFunc(listed, func(n checkpointName) bool { return !n.isOf(b) })
	if len(listed) == 0 {
		return keys.ID{}, errors.New("it has no checkpoint of this cluster yet")
	}
	start := make([]byte, 1+keys.Overhead)
	if err := m.opts.Store.Read(ctx, listed[len(listed)-1].Key, 0, start); err != nil {
		return keys.ID{}, err
	}
	if start[0] != sealedCheckpoint {
		return keys.ID{}, errors.New("its newest checkpoint is in clear")
	}
	return keys.IDOf(start[1:]), nil
}

// isKeeper reports whether this broker writes the checkpoints and sweeps. Nothing breaks if two brokers believe so.
func (m *Manager) isKeeper() bool {
	brokers := m.image.Load().Brokers()
	i := slices.IndexFunc(brokers, func(b *metadata.Broker) bool { return !b.Fenced })
	return i >= 0 && brokers[i].ID == m.opts.NodeID
}

// checkIsNewest returns the checkpoints, if the cluster owns the store and its metadata has not gone back in time.
func (m *Manager) checkIsNewest(ctx context.Context) ([]checkpointName, error) {
	if err := m.checkOwnership(ctx); err != nil {
		return nil, err
	}
	listed, err := listCheckpoints(ctx, m.opts.Store)
	image := m.image.Load()
	if slices.ContainsFunc(listed, func(n checkpointName) bool {
		return n.isOf(image.BucketOwnership()) && n.revision > image.BucketOwnership().Revision
	}) {
		return nil, errStaleMetadata
	}
	return listed, err
}

// WriteMetadataSnapshot writes a metadata snapshot, if this broker is the one to do so. The result more is always false.
func (m *Manager) WriteMetadataSnapshot(ctx context.Context) (more bool, err error) {
	if !m.isKeeper() {
		return false, nil
	}
	if _, err := m.checkIsNewest(ctx); err != nil {
		return false, err
	}
	return false, m.writeCheckpoint(ctx, false)
}

// writeCheckpoint writes a checkpoint, which may be the mark for the next sweep. The change before it proves that this broker has
// the newest metadata.
func (m *Manager) writeCheckpoint(ctx context.Context, isMark bool) error {
	now := m.opts.Now()
	err := m.changeBucket(ctx, func(b *metadata.BucketOwnership) {
		if isMark && b.GCSnapshot != "" { // one round for each mark, so that an upload has the whole delay
			b.Floor, b.Round, b.GCSnapshot = b.Round, b.Round+1, ""
		}
	})
	if err != nil {
		return err
	}
	key, err := checkpoint{m.image.Load(), now}.write(ctx, m.opts.Store, m.opts.OperatorKeys, m.opts.Rand())
	if err != nil {
		return err
	}
	return m.changeBucket(ctx, func(b *metadata.BucketOwnership) {
		if b.MetadataSnapshotMs = now.UnixMilli(); isMark {
			b.GCSnapshot, b.GCSnapshotMs = key, m.opts.Now().UnixMilli()
		}
	})
}
