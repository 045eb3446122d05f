package tiering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A claim says which cluster writes to a store. Its key has the generation, [metadata.BucketOwnership.Claim] and a
// random number. It has a line for each partition, with the end of the offsets that the generation has inherited.
//
// A dispute has the same key with a suffix. It says that two clusters have that claim, because they come from the same
// disks. Neither kind is ever deleted: a claim of the next generation ends both.
const (
	ownerPrefix   = "v1/owner/"
	claimFormat   = ownerPrefix + "%08x-%016x-%016x"
	disputeSuffix = "-dispute"
	maxClaimSize  = 64 << 20 // about a million partitions
)

// owner names a cluster in its store.
// The claim is a random number, because two clusters may choose the same generation at the same time.
type owner struct {
	generation int32
	claim      int64
}

func ownerOf(b metadata.BucketOwnership) owner { return owner{b.Generation, b.Claim} }

// isRivalOf reports whether o has claimed the generation of own too, or a later one.
func (o owner) isRivalOf(own owner) bool { return o.generation >= own.generation && o != own }

// claim is a listed claim or dispute. One owner can have several, because each try to write one has a new key.
type claim struct {
	objectstore.Object
	owner
	isDispute bool
}

// storeView is what a store says about its owners.
type storeView struct {
	claims    []claim
	snapshots []snapshotName // the newest first
}

// readStoreView lists the claims, and so many snapshots; see listSnapshots.
func readStoreView(ctx context.Context, store objectstore.Store, snapshots int) (v storeView, err error) {
	if v.snapshots, err = listSnapshots(ctx, store, snapshots); err != nil {
		return v, err
	}
	v.claims, err = listClaims(ctx, store)
	return v, err
}

// listClaims returns all claims and disputes. It leaves out keys of another form, and reads no object.
func listClaims(ctx context.Context, store objectstore.Store) (claims []claim, err error) {
	objects, err := objectstore.List(ctx, store, ownerPrefix)
	for _, o := range objects {
		c := claim{Object: o}
		r := hexReader{}
		r.rest, c.isDispute = strings.CutSuffix(o.Key, disputeSuffix)
		r.expect(ownerPrefix)
		c.generation = int32(r.number(8, "-"))
		c.claim = r.number(16, "-")
		r.number(16, "")
		if r.isComplete() {
			claims = append(claims, c)
		}
	}
	return claims, err
}

// owners returns the clusters of all claims and snapshots, some more than once.
// Snapshots count too, so a store that has lost its claims is not taken for empty.
func (v storeView) owners() (all []owner) {
	for _, c := range v.claims {
		all = append(all, c.owner)
	}
	for _, n := range v.snapshots {
		all = append(all, n.owner)
	}
	return all
}

// maxGeneration is more than takeovers ever reach, and keeps the next generation from overflowing.
const maxGeneration = 1 << 30

// checkGenerations comes before a takeover.
func (v storeView) checkGenerations() error {
	for _, o := range v.owners() {
		if o.generation > maxGeneration {
			return fmt.Errorf("the object store has a forged claim or checkpoint of generation %d: remove the last "+
				"object under %s, or the first under %s", o.generation, ownerPrefix, statePrefix)
		}
	}
	return nil
}

// nextGeneration returns a generation above own and above all in the store.
func (v storeView) nextGeneration(own int32) int32 {
	for _, o := range v.owners() {
		own = max(own, o.generation)
	}
	return own + 1
}

// ownership is a result of decideOwnership. Only a broker with the result owned may delete objects, or local files
// that have not expired. Each other result is also an error that says why not.
type ownership int

const (
	owned ownership = iota

	// The broker goes on by itself.
	mayBeginClaim  // the store is empty
	mayFinishClaim // the metadata has a new claim, which the store is to get or has got
	lacksClaim     // the store has lost the claim, and its snapshots prove that it is the same store
	seesTwin       // another cluster has written a snapshot under this claim; the broker writes a dispute
	awaitsClaim    // another broker is claiming its store
	lacksSnapshot  // the list does not have the cluster's newest snapshot

	// An operator has chosen this.
	readsOnly
	hasLeft

	// An operator has to act.
	isForeign
	isTakenOver
	isRecovered
	isDisputed
	isOtherStore
)

// needsOperator depends on the order of the constants.
func (o ownership) needsOperator() bool { return o >= isForeign }

// ownershipTexts has a word for tools, and a sentence.
var ownershipTexts = map[ownership][2]string{
	owned:          {"owned", "this cluster owns the object store"},
	mayBeginClaim:  {"claiming", "the cluster has yet to claim the empty object store"},
	mayFinishClaim: {"claiming", "the cluster has yet to write its claim to the object store"},
	lacksClaim:     {"claiming", "the object store has lost the claim of this cluster"},
	seesTwin:       {"disputed", "a second cluster from the same disks has written to the object store"},
	awaitsClaim:    {"claiming", "another broker has yet to claim the object store"},
	lacksSnapshot: {"unlisted", "the object store does not list the cluster's newest checkpoint, so a restore would " +
		"miss it: its lists may end early, or the brokers may have different stores"},
	readsOnly: {"read-only", "this cluster was restored for a drill, and only reads the object store"},
	hasLeft: {"left", "this cluster has left the object store: set an empty one, or run " +
		"`barnabas remote take-over`"},
	isForeign: {"foreign", "another cluster has used this object store, and nothing in it is touched: choose another " +
		"prefix in barnabas.remote.storage.url, or bring that cluster back with `barnabas cluster restore`"},
	isTakenOver: {"taken-over", "another cluster has taken the object store over, so this one uploads and deletes " +
		"nothing: move the clients to the other cluster, or stop it and run `barnabas remote take-over`"},
	isRecovered: {"recovered", "the metadata was recovered, so this cluster uploads and deletes nothing: unless this " +
		"is a drill, run `barnabas remote take-over`"},
	isDisputed: {"disputed", "two clusters from the same disks have used the object store, or this one has started " +
		"from an old copy of its disks, so both upload and delete nothing: stop the wrong one, and run " +
		"`barnabas remote take-over` on the right one"},
	isOtherStore: {"other-store", "this is not the object store that the cluster has claimed: give all brokers that " +
		"one. If it is lost, run `barnabas remote take-over`"},
}

func (o ownership) Error() string { return ownershipTexts[o][1] }

// unlessIntended returns nil for a cluster that an operator has instructed not to write to its store.
// Such a cluster has no incident for the work that it leaves undone.
func unlessIntended(err error) error {
	if err == readsOnly || err == hasLeft { //nolint:errorlint // an error that is joined with them must be kept
		return nil
	}
	return err
}

// ownershipFacts is all that decideOwnership needs. The order in which they are read matters.
type ownershipFacts struct {
	// expected is the key of the cluster's newest snapshot before the store was listed, or "".
	expected string
	store    storeView
	// The rest is from the newest metadata after the store was listed. So it knows each snapshot that this cluster had
	// written by then.
	bucket         metadata.BucketOwnership
	recovery       protocol.UUID // of the image; it differs from that of the bucket after `cluster recover`
	nodeID         int32
	isClaimerAlive bool // the broker that is to write the claim
}

// decideOwnership says whether a broker may write to its store and delete.
// The first case that applies decides, so each group of cases relies on those above it.
//
// A rival is another cluster with its own claim. A twin has the same claim as this cluster, because both come from the
// same disks. Only the names of its snapshots distinguish it.
func decideOwnership(f ownershipFacts) ownership {
	b, own, owners := f.bucket, ownerOf(f.bucket), f.store.owners()
	hasRival := slices.ContainsFunc(owners, func(o owner) bool { return o.isRivalOf(own) })
	hasClaim := slices.ContainsFunc(f.store.claims, func(c claim) bool { return c.owner == own && !c.isDispute })
	hasDispute := slices.ContainsFunc(f.store.claims, func(c claim) bool { return c.owner == own && c.isDispute })
	isExpected := func(n snapshotName) bool { return n.Key == f.expected }
	isEmpty := len(owners) == 0
	// hasClaim is about the store, and these are about the metadata.
	isUnbound := b.State == metadata.BucketUnclaimed || b.State == metadata.BucketLeft
	isClaiming := b.State == metadata.BucketClaiming
	hasHeldClaim := hasClaim || b.State == metadata.BucketClaimed
	mayWriteClaim := hasClaim || b.Claimer == f.nodeID
	isClaimAbandoned := isEmpty && !f.isClaimerAlive

	switch {
	// A cluster takes a store by itself only if that is empty.
	case b.State == metadata.BucketReadOnly:
		return readsOnly
	case isUnbound && isEmpty:
		return mayBeginClaim
	case b.State == metadata.BucketLeft:
		return hasLeft
	case b.State == metadata.BucketUnclaimed:
		return isForeign

	// The claim may have ended. Recovered metadata writes no dispute, so that a drill does not disturb the real
	// cluster.
	case hasRival && hasHeldClaim:
		return isTakenOver
	case hasRival:
		return isForeign
	case b.Recovery != f.recovery:
		return isRecovered
	case hasDispute:
		return isDisputed
	case slices.ContainsFunc(f.store.snapshots, func(n snapshotName) bool { return n.isOfTwin(b) }):
		return seesTwin

	// Brokers may have different stores by mistake, so only one writes the claim.
	case isClaiming && mayWriteClaim:
		return mayFinishClaim
	case isClaiming && isClaimAbandoned:
		return mayBeginClaim
	case isClaiming:
		return awaitsClaim

	// The store must be the one that the cluster writes to now, and not an older copy of it.
	case !hasClaim && slices.Contains(owners, own):
		return lacksClaim
	case !hasClaim:
		return isOtherStore
	case f.expected != "" && !slices.ContainsFunc(f.store.snapshots, isExpected):
		return lacksSnapshot
	}
	return owned
}

var errKeyNotInUse = errors.New("this node has a key that the cluster does not use yet, and writes nothing in clear " +
	"to the object store: give all nodes the key, and see `barnabas key status`")

// readOwnershipFacts reads the metadata before and after it lists the store, because other brokers go on writing
// snapshots. The list must have what the earlier metadata names, and the later metadata must know all that the list
// has. In another order, a snapshot of this cluster would look missing, or look like that of a twin.
//
// It fails with INVALID_UPDATE_VERSION if the claim or its state has changed in between. It changes nothing.
func (m *Manager) readOwnershipFacts(ctx context.Context) (f ownershipFacts, err error) {
	before := m.image.Load().BucketOwnership()
	if f.store, err = readStoreView(ctx, m.opts.Store, newestSnapshots); err != nil {
		return f, err
	}
	if err := m.opts.Metadata.CatchUp(ctx); err != nil {
		return f, err
	}
	image := m.image.Load()
	f.bucket, f.recovery, f.nodeID = image.BucketOwnership(), image.Recovery(), m.opts.NodeID
	f.isClaimerAlive = image.IsAlive(f.bucket.Claimer)
	if ownerOf(before) != ownerOf(f.bucket) || before.State != f.bucket.State {
		return f, protocol.ErrInvalidUpdateVersion // the list may be older than the claim
	}
	f.expected = before.Newest.Key
	return f, nil
}

// maxOwnershipSteps is enough to claim a store, and to lose a race on the way.
const maxOwnershipSteps = 6

// checkOwnership returns nil if the cluster owns this broker's store now, and its metadata is the newest. Otherwise the
// error is an [ownership], or that of a request. It claims an empty store, and notes a twin in the store. Each pass of
// a task calls it before it writes to the store or deletes.
//
// The result is no lease: another cluster may claim the store a moment later. sweep.go says why that is safe.
func (m *Manager) checkOwnership(ctx context.Context) error {
	image := m.image.Load()
	if image.BucketOwnership().State == metadata.BucketReadOnly {
		return readsOnly
	}
	// The operator wants encryption, and what is uploaded before the cluster uses the key would be in clear.
	if m.opts.OperatorKeys != nil && image.OperatorKey() == "" {
		return errKeyNotInUse
	}
	for range maxOwnershipSteps {
		f, err := m.readOwnershipFacts(ctx)
		if err == nil {
			decision := decideOwnership(f)
			if decision == owned {
				return nil
			}
			err = m.applyOwnership(ctx, decision, f)
		} else if image.BucketOwnership().State == metadata.BucketLeft {
			err = hasLeft // the store may be gone
		}
		if err != nil && !errors.Is(err, protocol.ErrInvalidUpdateVersion) {
			return err
		}
	}
	return awaitsClaim
}

// applyOwnership takes the step that a decision allows, after which the caller looks again. If there is none, it returns the
// decision.
//
// A claim takes three steps: the metadata gets the new generation, the store gets the claim, and the metadata notes
// that. After a crash between two of them, decideOwnership finds the next one from the metadata and the store.
func (m *Manager) applyOwnership(ctx context.Context, decision ownership, f ownershipFacts) error {
	b := f.bucket
	switch decision {
	case mayBeginClaim:
		return m.opts.Metadata.ChangeBucketOwnership(ctx, m.newGeneration(f))
	case mayFinishClaim:
		if err := writeClaim(ctx, m.opts.Store, b, m.image.Load(), m.random()); err != nil {
			return err
		}
		b.State = metadata.BucketClaimed
		return m.opts.Metadata.ChangeBucketOwnership(ctx, b.Next(m.random()))
	case lacksClaim:
		// What the generation has inherited is no longer known. Those objects then stay.
		return writeClaim(ctx, m.opts.Store, b, metadata.EmptyImage(), m.random())
	case seesTwin:
		key := fmt.Sprintf(claimFormat, b.Generation, b.Claim, m.random()) + disputeSuffix
		if err := m.opts.Store.Put(ctx, key, []byte(isDisputed.Error()+"\n")); err != nil {
			return err
		}
		return isDisputed
	}
	return decision
}

// newGeneration returns the next revision of the bucket, in which this broker is to claim its store.
// It has no GC snapshot, so the generation deletes nothing before a whole delay has passed.
func (m *Manager) newGeneration(f ownershipFacts) metadata.BucketOwnership {
	next := metadata.BucketOwnership{
		Revision:   f.bucket.Revision,
		State:      metadata.BucketClaiming,
		Generation: f.store.nextGeneration(f.bucket.Generation),
		Claim:      m.random(),
		Ancestors:  f.bucket.Lineage(),
		Claimer:    m.opts.NodeID,
		Recovery:   f.recovery,
		Restored:   f.bucket.Restored,
	}
	if continuesHistory(f) {
		next.Claim = f.bucket.Claim
	}
	return next.Next(m.random())
}

// continuesHistory reports whether a cluster needs a new generation only because the store has lost traces of the present one.
// The new generation then keeps the number of the claim. So the metadata itself shows that no other cluster was involved, and
// that the leader epochs in the older segments are this cluster's. With another number, only the claim in the store would show
// that. If the store then lost that claim and a manifest, the leader would reject the older segments and report their records as lost.
func continuesHistory(f ownershipFacts) bool {
	b, decision := f.bucket, decideOwnership(f)
	hasOwned := b.State == metadata.BucketClaimed || (b.State == metadata.BucketClaiming && len(b.Ancestors) > 0)
	hasForked := decision == isRecovered || decision == isDisputed || decision == seesTwin
	isOther := func(o owner) bool {
		isOwn := o.claim == b.Claim && o.generation <= b.Generation
		return !isOwn && !slices.Contains(b.Ancestors, metadata.BucketOwner{Generation: o.generation, Claim: o.claim})
	}
	return hasOwned && !hasForked && !slices.ContainsFunc(f.store.owners(), isOther)
}

// changeBucket applies change to the newest state of the bucket, unless the cluster's claim has ended since own.
// It tries until no other broker's change comes in between, so change may be called more than once.
func (m *Manager) changeBucket(ctx context.Context, own owner, change func(*metadata.BucketOwnership)) error {
	for {
		b := m.image.Load().BucketOwnership()
		if ownerOf(b) != own || b.State != metadata.BucketClaimed {
			return awaitsClaim
		}
		change(&b)
		// A rejection brings a broker that was behind up to date.
		err := m.opts.Metadata.ChangeBucketOwnership(ctx, b.Next(m.random()))
		if !errors.Is(err, protocol.ErrInvalidUpdateVersion) {
			return err
		}
	}
}

// writeClaim claims the generation of b for a cluster with the remote logs of image, and then looks for a rival. Of two
// clusters that do so at the same time, at least one sees the other.
//
// That needs only a store that lists what it has acknowledged, and no conditional write. Both may see each other, and
// then both stop. The lines are for the garbage collection: see readInherited.
func writeClaim(ctx context.Context, store objectstore.Store, b metadata.BucketOwnership, image *metadata.Image,
	random int64) error {
	lines := map[string]int64{}
	for l := range image.RemoteLogs() {
		lines[partitionPrefix(l.PartitionID)] = l.EndOffset()
	}
	for d := range image.DeletedTopics() {
		for _, l := range d.RemoteLogs {
			lines[partitionPrefix(l.PartitionID)] = l.EndOffset()
		}
	}
	body := []byte("inherited\n")
	for _, prefix := range slices.Sorted(maps.Keys(lines)) {
		body = fmt.Appendf(body, "%s %016x\n", prefix, lines[prefix])
	}
	if err := putAndReadBack(ctx, store, fmt.Sprintf(claimFormat, b.Generation, b.Claim, random), body); err != nil {
		return err
	}
	claims, err := listClaims(ctx, store)
	if slices.ContainsFunc(claims, func(c claim) bool { return c.isRivalOf(ownerOf(b)) }) {
		return isTakenOver
	}
	return err
}

// readInherited returns the ends of the offsets that a generation has inherited. Of several claims, the lowest end
// counts: a repeated claim may include what the generation has uploaded itself.
//
// A claim that is lost and a line that is damaged add nothing. A partition without an end has inherited no offset, so
// its objects stay.
func readInherited(ctx context.Context, store objectstore.Store, claims []claim, own owner) (
	map[metadata.PartitionID]int64, error) {
	ends := map[metadata.PartitionID]int64{}
	for _, c := range claims {
		if c.owner != own || c.isDispute {
			continue
		}
		if c.Size > maxClaimSize {
			continue // like a damaged one
		}
		body, err := readWhole(ctx, store, c.Object)
		if err != nil && !isLoss(err) {
			return nil, err
		}
		for line := range strings.Lines(string(body)) {
			var p metadata.PartitionID
			r := hexReader{rest: line}
			r.expect(dataPrefix)
			r.bytes(p.TopicID[:], "/")
			p.Partition = int32(r.number(8, "/ "))
			end := r.number(16, "\n")
			if known, isKnown := ends[p]; r.isComplete() && (!isKnown || end < known) {
				ends[p] = end
			}
		}
	}
	return ends, nil
}
