package metadata

import (
	"iter"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// BucketState says what a cluster may do with its object store.
//
//	Unclaimed, Left --(the store is empty)--> Claiming --(the claim is written)--> Claimed
//	any but ReadOnly --(remote take-over)--> Claiming
//	any but ReadOnly --(remote leave)--> Left
//
// A restored cluster begins as Claimed, or for a drill as ReadOnly.
type BucketState int16

// The values of [BucketState].
const (
	BucketUnclaimed BucketState = iota
	BucketClaiming
	BucketClaimed
	BucketReadOnly
	BucketLeft
)

// BucketOwnership says which cluster owns the object store, and how far garbage collection (GC) has come. It is zero
// until the cluster has claimed an object store. Package tiering has the rules.
type BucketOwnership struct {
	Revision int64 // rises by one with each change
	// Tokens has a random number for each of the last revisions, the newest last. Two clusters that were started from
	// the same disks have different ones from then on.
	Tokens []int64

	State      BucketState
	Generation int32 // rises with each takeover
	Claim      int64 // random; it distinguishes two clusters of one generation. A takeover of a store that has lost it keeps it
	// Ancestors has the last claims from which this one descends, the oldest first.
	Ancestors []BucketOwner
	Claimer   int32         // the one broker that may write the claim, because brokers may have different stores
	Recovery  protocol.UUID // of the image when the generation began

	Newest   SnapshotRef // the newest metadata snapshot of this generation
	Restored SnapshotRef // the one with which a restored cluster has begun
	// Predecessor is newer than the metadata that has taken the store over, and may name objects which that has
	// forgotten. It is cleared before the generation deletes its first object.
	Predecessor SnapshotRef

	Round        int64       // rises with each garbage collection
	Floor        int64       // the controller rejects objects whose upload began in an earlier round
	GCSnapshot   SnapshotRef // the metadata snapshot by which the next GC decides
	GCSnapshotMs int64       // a time at which the object store had that snapshot
}

// BucketOwner names one claim to an object store.
type BucketOwner struct {
	Generation int32
	Claim      int64
}

// keptAncestors bounds [BucketOwnership.Ancestors]. The objects of earlier ones stay until an operator gives them up.
const keptAncestors = 64

// Lineage returns the Ancestors of a generation that takes over from b.
func (b BucketOwnership) Lineage() []BucketOwner {
	if b.State != BucketClaimed {
		return b.Ancestors
	}
	kept := b.Ancestors[max(0, len(b.Ancestors)+1-keptAncestors):]
	return slices.Concat(kept, []BucketOwner{{b.Generation, b.Claim}})
}

// SnapshotRef names a metadata snapshot in the object store. The zero value names none.
type SnapshotRef struct {
	Key     string
	Size    int64
	Version int64 // of its image
	TimeMs  int64 // at which that was the cluster's metadata
}

// keptTokens bounds [BucketOwnership.Tokens]. A metadata snapshot takes two revisions.
const keptTokens = 32

// Next returns b with the next revision, which gets the random number token.
func (b BucketOwnership) Next(token int64) BucketOwnership {
	b.Revision++
	b.Tokens = slices.Concat(b.Tokens[max(0, len(b.Tokens)+1-keptTokens):], []int64{token})
	return b
}

// TokenOf returns the token of a revision. It reports false for one that is too old, or has yet to come.
func (b BucketOwnership) TokenOf(revision int64) (token int64, isKnown bool) {
	age := b.Revision - revision
	if age < 0 || age >= int64(len(b.Tokens)) {
		return 0, false
	}
	return b.Tokens[int64(len(b.Tokens))-1-age], true
}

// IsRestored reports whether the cluster has begun with a restore from its object store.
func (b BucketOwnership) IsRestored() bool { return b.Restored.Key != "" || b.State == BucketReadOnly }

// BucketOwnershipRecord replaces the [BucketOwnership].
type BucketOwnershipRecord struct{ BucketOwnership }

// BucketOwnership returns what the cluster knows of its claim to the object store.
func (m *Image) BucketOwnership() BucketOwnership { return m.bucket }

// RecordsWithoutSecrets is [Image.Records] without credentials, tokens, and the broker settings for which isSecret is true.
func (m *Image) RecordsWithoutSecrets(isSecret func(brokerSetting string) bool) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		for r := range m.Records() {
			_, isLeftOut := secretOf(r)
			switch r := r.(type) {
			case *DelegationTokenRecord:
				isLeftOut = true
			case *ConfigRecord:
				// Without the note of used seeds, the users of the nodes' files are created again.
				isLeftOut = isLeftOut && (isSecret(r.Name) || r.Name == UsedScramSeedsKey)
			}
			if !isLeftOut && !yield(r) {
				return
			}
		}
	}
}
