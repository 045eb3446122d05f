package metadata

import (
	"iter"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Bucket is the cluster's hold on its object store. It is zero until the cluster has claimed one. Package tiering has the rules.
type Bucket struct {
	Revision int64 // rises by one with each change

	Generation int32         // rises with each takeover
	Claim      int64         // random; it tells two clusters of one generation apart
	Claimer    int32         // the one broker that may write the first claim, because the brokers may have different stores
	IsClaimed  bool          // the store has had the claim
	Recovery   protocol.UUID // of the image when the generation began
	Restored   string        // the key of the checkpoint with which a restored cluster has begun

	Round        int64  // rises with each sweep
	Floor        int64  // the controller refuses the copies of earlier rounds
	Mark         string // the key of the checkpoint by which the next sweep deletes
	MarkMs       int64  // a time at which the store had it
	CheckpointMs int64  // when the newest checkpoint was made
}

// BucketRecord replaces the [Bucket].
type BucketRecord struct{ Bucket }

// Bucket returns the cluster's hold on its object store.
func (m *Image) Bucket() Bucket { return m.bucket }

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
				isLeftOut = (isLeftOut && (isSecret(r.Name) || r.Name == UsedScramSeedsKey)) || r.Resource.Type == passwordTimeResource
			}
			if !isLeftOut && !yield(r) {
				return
			}
		}
	}
}
