package tiering

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A metadata snapshot is all metadata of the cluster. It has a byte for its form, and one frame with the records.
//
// Its key has the generation, the revision of the bucket, the time, the claim, the token of that revision, and a random
// number. The first two count down, so the newest snapshot comes first in a list. A list that ends early still has it.
const (
	statePrefix    = "v1/state/"
	snapshotFormat = statePrefix + "%08x-%016x-%016x-%016x-%016x-%016x"

	clearSnapshot  = 1
	sealedSnapshot = 2 // with the operator's key

	// maxWholeRead bounds an object that is read in one piece.
	maxWholeRead = 1 << 30
	// maxRestoreSize is a little less than the largest entry of the metadata log, with which a restored cluster begins.
	maxRestoreSize = 60 << 20
)

var (
	errInClear  = errors.New("the checkpoint is in clear, so any writer of the store could have made it")
	errTooLarge = errors.New("the checkpoint has more than the 60 MiB that a restore can take")
)

// snapshotName is what the key of a metadata snapshot says.
type snapshotName struct {
	objectstore.Object
	owner
	revision, token int64 // of the [metadata.BucketOwnership] in the snapshot
	timeMs          int64 // by the clock of its writer; it orders only the snapshots of one revision
}

// isOfTwin reports whether the snapshot has the claim of b, and the cluster of b has not written it.
// b must be from after the list, or a snapshot of another broker could have a later revision. A revision whose token b
// no longer keeps proves nothing.
func (n snapshotName) isOfTwin(b metadata.BucketOwnership) bool {
	token, isKnown := b.TokenOf(n.revision)
	isAhead := n.revision > b.Revision
	hasOtherToken := isKnown && token != n.token
	return n.owner == ownerOf(b) && (isAhead || hasOtherToken)
}

// ref lacks the version of the image, which the key does not have.
func (n snapshotName) ref() metadata.SnapshotRef {
	return metadata.SnapshotRef{Key: n.Key, Size: n.Size, TimeMs: n.timeMs}
}

// parseSnapshotKey reports false for a key that a cluster has not written.
func parseSnapshotKey(o objectstore.Object) (snapshotName, bool) {
	n := snapshotName{Object: o}
	r := hexReader{rest: o.Key}
	r.expect(statePrefix)
	n.generation = math.MaxInt32 - int32(r.number(8, "-"))
	n.revision = math.MaxInt64 - r.number(16, "-")
	n.timeMs = r.number(16, "-")
	n.claim = r.number(16, "-")
	n.token = r.number(16, "-")
	r.number(16, "")
	return n, r.isComplete()
}

// The limits of listSnapshots.
const (
	allSnapshots = math.MaxInt
	// newestSnapshots is enough to find a twin, and fits into the first page of a list. The store has up to 3,000.
	newestSnapshots = 500
)

var errEnough = errors.New("the list has enough objects")

// listSnapshots returns metadata snapshots, the newest first. If the store lists them in that order, it returns only
// so many.
func listSnapshots(ctx context.Context, store objectstore.Store, most int) (names []snapshotName, _ error) {
	isInOrder := true
	err := store.Scan(ctx, statePrefix, func(o objectstore.Object) error {
		if n, isOurs := parseSnapshotKey(o); isOurs {
			followsLast := len(names) == 0 || names[len(names)-1].Key < n.Key
			isInOrder = isInOrder && followsLast
			names = append(names, n)
		}
		if isInOrder && len(names) >= most {
			return errEnough
		}
		return nil
	})
	if err != nil && err != errEnough { //nolint:errorlint // an error that is joined with it must be kept
		return nil, err
	}
	slices.SortFunc(names, func(a, b snapshotName) int { return strings.Compare(a.Key, b.Key) })
	return slices.Compact(names), nil
}

// snapshot is an image, and the time at which it was the cluster's.
type snapshot struct {
	image *metadata.Image
	time  time.Time
}

func snapshotCipher(name string, ring ...keys.Key) *keys.Cipher {
	return keys.NewCipher("checkpoint "+name, ring...)
}

// write puts the snapshot into the store. Without the cluster's key it leaves out all secrets.
// It changes no metadata. The seal or the checksum covers the key, so an old snapshot cannot be put under a newer name.
func (s snapshot) write(ctx context.Context, store objectstore.Store, operatorKeys *keys.Source, random int64) (
	metadata.SnapshotRef, error) {
	b := s.image.BucketOwnership()
	token, _ := b.TokenOf(b.Revision)
	ref := metadata.SnapshotRef{Version: s.image.Version(), TimeMs: max(0, s.time.UnixMilli())}
	ref.Key = fmt.Sprintf(snapshotFormat, math.MaxInt32-b.Generation, math.MaxInt64-b.Revision, ref.TimeMs, b.Claim,
		token, random)
	f := framer{name: ref.Key}
	form, records := byte(clearSnapshot), s.image.RecordsWithoutSecrets(config.IsSensitiveKey)
	if id := s.image.OperatorKey(); id != "" {
		ring := operatorKeys.Known()
		i := slices.Index(ring.IDs(), id)
		if i < 0 {
			return ref, fmt.Errorf("this node lacks the key %s", id)
		}
		form, records = sealedSnapshot, s.image.Records()
		f.cipher = snapshotCipher(f.name, ring[i])
	}
	content := binary.BigEndian.AppendUint64(nil, uint64(ref.TimeMs))
	for r := range records {
		content = metadata.AppendRecord(content, r)
	}
	body := f.appendFrame([]byte{form}, content)
	ref.Size = int64(len(body))
	return ref, putAndReadBack(ctx, store, ref.Key, body)
}

// putAndReadBack writes an object, and compares its end.
// That finds a store that has truncated the object, or does not serve what it has acknowledged.
func putAndReadBack(ctx context.Context, store objectstore.Store, key string, body []byte) error {
	if err := store.Put(ctx, key, body); err != nil {
		return err
	}
	end := make([]byte, min(len(body), 4096))
	if err := store.Read(ctx, key, int64(len(body)-len(end)), end); err != nil {
		return err
	}
	if !bytes.HasSuffix(body, end) {
		return fmt.Errorf("%s: %w", key, errDamaged)
	}
	return nil
}

// readWhole reads an object whose size is known from a list or from the metadata. The result is never empty.
func readWhole(ctx context.Context, store objectstore.Store, o objectstore.Object) ([]byte, error) {
	if o.Size <= 0 {
		return nil, fmt.Errorf("%s is empty: %w", o.Key, errDamaged)
	}
	if o.Size > maxWholeRead {
		return nil, fmt.Errorf("%s has %d bytes, which is too much to be read", o.Key, o.Size)
	}
	body := make([]byte, o.Size)
	if err := store.Read(ctx, o.Key, 0, body); err != nil {
		return nil, err
	}
	return body, nil
}

// readSnapshot fails with a [keys.UnknownKeyError] if it lacks the key. The image has an operator's key only if the
// snapshot was sealed, and so is authentic. With needsSeal, any other fails with errInClear before it is decoded.
func readSnapshot(ctx context.Context, store objectstore.Store, operatorKeys *keys.Source, ref metadata.SnapshotRef,
	needsSeal bool) (s snapshot, err error) {
	body, err := readWhole(ctx, store, objectstore.Object{Key: ref.Key, Size: ref.Size})
	if err != nil {
		return s, err
	}
	f := framer{name: ref.Key}
	if body[0] == sealedSnapshot {
		id := keys.IDOf(body[1:])
		if _, isKnown := operatorKeys.Known().Find(id); !isKnown && id != (keys.ID{}) {
			return s, fmt.Errorf("%s: %w, which this node lacks: see barnabas.encryption.key.file", ref.Key,
				&keys.UnknownKeyError{ID: id})
		}
		f.cipher = snapshotCipher(ref.Key, operatorKeys.Known()...)
	}
	content, err := f.open(body[1:], 1)
	if err != nil || len(content) < 8 {
		return s, fmt.Errorf("%s: %w", ref.Key, errDamaged)
	}
	if needsSeal && f.cipher == nil {
		return s, fmt.Errorf("%s: %w", ref.Key, errInClear)
	}
	s.time = time.UnixMilli(int64(binary.BigEndian.Uint64(content)))
	draft := metadata.NewDraft(metadata.EmptyImageWith(operatorKeys))
	for content = content[8:]; len(content) > 0; {
		var r metadata.Record
		if r, content, err = metadata.ParseRecord(content); err == nil {
			err = draft.Apply(r)
		}
		if err != nil {
			return s, fmt.Errorf("%s: %w", ref.Key, err)
		}
	}
	s.image, _ = draft.Finish(ref.Version)
	// A cluster with a key seals all its snapshots, so it has not written this one.
	if f.cipher == nil && s.image.OperatorKey() != "" {
		return s, fmt.Errorf("%s: %w", ref.Key, errDamaged)
	}
	for t := range s.image.Topics() {
		if metadata.InvalidTopicName(t.Name) != "" { // it becomes the name of a directory
			return s, fmt.Errorf("%s has the topic %.300q: %w", ref.Key, t.Name, errDamaged)
		}
	}
	return s, nil
}

// readOwnSnapshot reads a snapshot that the cluster's metadata names.
// A cluster with a key takes only a sealed one, because a snapshot decides which objects are deleted or adopted.
func (m *Manager) readOwnSnapshot(ctx context.Context, ref metadata.SnapshotRef) (snapshot, error) {
	return readSnapshot(ctx, m.opts.Store, m.opts.OperatorKeys, ref, m.image.Load().OperatorKey() != "")
}

// isUnusable reports whether another try to read a snapshot would fail too.
func isUnusable(err error) bool {
	_, lacksKey := errors.AsType[*keys.UnknownKeyError](err)
	return isLoss(err) || lacksKey || errors.Is(err, errInClear)
}

// keyReadTimeout leaves time for the response to `barnabas key status` while the store does not respond.
const keyReadTimeout = 5 * time.Second

// MetadataSnapshotKey asks the store which operator's key a restore would need now. It returns nil if the cluster
// writes to no store.
func (m *Manager) MetadataSnapshotKey(ctx context.Context) *metadata.MetadataSnapshotKey {
	state := m.image.Load().BucketOwnership().State
	if state == metadata.BucketLeft || state == metadata.BucketReadOnly {
		return nil
	}
	if m.opts.Store == nil {
		for range m.image.Load().RemoteLogs() {
			return &metadata.MetadataSnapshotKey{Problem: ErrNoStore.Error()}
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, keyReadTimeout)
	defer cancel()
	id, err := m.readNewestSnapshotKey(ctx)
	if err != nil {
		return &metadata.MetadataSnapshotKey{Problem: config.HideURLSecrets(err.Error())}
	}
	return &metadata.MetadataSnapshotKey{Key: id.String()}
}

// readNewestSnapshotKey reads only the start of the cluster's newest snapshot.
func (m *Manager) readNewestSnapshotKey(ctx context.Context) (keys.ID, error) {
	listed, err := listSnapshots(ctx, m.opts.Store, newestSnapshots)
	if err != nil {
		return keys.ID{}, err
	}
	own := ownerOf(m.image.Load().BucketOwnership())
	i := slices.IndexFunc(listed, func(n snapshotName) bool { return n.owner == own })
	if i < 0 {
		return keys.ID{}, errors.New("it has no checkpoint of this cluster yet")
	}
	start := make([]byte, 1+keys.Overhead)
	if err := m.opts.Store.Read(ctx, listed[i].Key, 0, start); err != nil {
		return keys.ID{}, err
	}
	if start[0] != sealedSnapshot {
		return keys.ID{}, errors.New("its newest checkpoint is in clear")
	}
	return keys.IDOf(start[1:]), nil
}

// isKeeper reports whether this broker writes the snapshots and collects garbage. Nothing breaks if two brokers
// believe so.
// The keeper is the unfenced broker with the lowest id. The controller orders the changes of two keepers by their
// revisions, and a collection by an older GC snapshot is still safe.
func (m *Manager) isKeeper() bool {
	brokers := m.image.Load().Brokers()
	i := slices.IndexFunc(brokers, func(b *metadata.Broker) bool { return !b.Fenced })
	return i >= 0 && brokers[i].ID == m.opts.NodeID
}

// WriteMetadataSnapshot writes a metadata snapshot, if this broker is the one to do so. The result more is always
// false. It also writes one if nothing has changed, because a restore and a takeover conclude from missing snapshots
// that the cluster has stopped.
func (m *Manager) WriteMetadataSnapshot(ctx context.Context) (more bool, err error) {
	if !m.isKeeper() {
		return false, m.finishTakeover(ctx)
	}
	own := ownerOf(m.image.Load().BucketOwnership())
	ownershipErr := m.checkOwnership(ctx)
	// If the store has lost the newest snapshot, only a new one helps.
	if ownershipErr != nil && !errors.Is(ownershipErr, lacksSnapshot) {
		return false, unlessIntended(ownershipErr)
	}
	if ownershipErr == nil {
		own = ownerOf(m.image.Load().BucketOwnership()) // the check may have claimed the store
	}
	if err := m.writeSnapshot(ctx, own, false); err != nil {
		return false, err
	}
	if m.image.Load().BucketOwnership().Newest.Size > maxRestoreSize {
		return false, errTooLarge
	}
	return false, ownershipErr
}

// writeSnapshot writes a snapshot, which may be the one for the next garbage collection. The change before it proves
// that this broker has the newest metadata, and gives the snapshot a token that no twin has.
//
// There are three steps, and a crash may come after each:
//
//  1. The metadata gets a new revision. For a GC snapshot, this raises Floor and clears the old GC snapshot. Floor
//     rises before the image is taken, so that image has each object from below Floor that can ever be committed. After
//     a crash there is no GC snapshot, and the next try writes one without another round.
//  2. The store gets the snapshot. A restore can use it from now on, although the metadata does not name it.
//  3. The metadata names it. From now on it counts for the deletion of local files, or for the delay of a collection.
func (m *Manager) writeSnapshot(ctx context.Context, own owner, isForGC bool) error {
	now := m.opts.Now()
	err := m.changeBucket(ctx, own, func(b *metadata.BucketOwnership) {
		if isForGC && b.GCSnapshot.Key != "" { // one round for each GC snapshot, so that an upload has the whole delay
			b.Floor = b.Round
			b.Round++
			b.GCSnapshot = metadata.SnapshotRef{}
		}
	})
	if err != nil {
		return err
	}
	ref, err := snapshot{m.image.Load(), now}.write(ctx, m.opts.Store, m.opts.OperatorKeys, m.random())
	if err != nil {
		return err
	}
	return m.changeBucket(ctx, own, func(b *metadata.BucketOwnership) {
		// Another broker may have written a newer snapshot at the same time.
		if ref.Version >= b.Newest.Version {
			b.Newest = ref
		}
		if isForGC {
			b.GCSnapshot, b.GCSnapshotMs = ref, m.opts.Now().UnixMilli()
		}
	})
}
