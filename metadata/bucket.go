package metadata

import (
	"iter"

	"github.com/barnabas-broker/barnabas/protocol"
)

// BucketOwnership says which cluster owns the object store, and how far garbage collection (GC) has come. It is zero until
// the cluster has claimed an object store. Package tiering has the rules.
type BucketOwnership struct {
	Revision int64 // rises by one with each change

	Generation int32         // rises with each takeover
	Claim      int64         // random; it tells two clusters of one generation apart
	Claimer    int32         // the one broker that may write the first claim, because the brokers may have different object stores
	IsClaimed  bool          // the claim was written to the object store
	Recovery   protocol.UUID // of the image when the generation began
	Restored   string        // the key of the metadata snapshot with which a restored cluster has begun

	Round              int64  // rises with each garbage collection
	Floor              int64  // the controller refuses remote segments whose upload began in an earlier round
	GCSnapshot         string // the key of the metadata snapshot by which the next GC decides
	GCSnapshotMs       int64  // a time at which the object store had that snapshot
	MetadataSnapshotMs int64  // when the newest metadata snapshot was made
}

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
