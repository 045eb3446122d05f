package doctor

import (
	"context"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
)

// checkObjectStore tries the store of tiered storage, which a start does not do.
func (x *examination) checkObjectStore(ctx context.Context) {
	store, url := x.start.ObjectStore, x.c.Broker().RemoteStorageURL
	if store == nil {
		return
	}
	if x.o.Offline {
		x.add("storage", Skipped, "", "the object store %s was not tried", url)
	} else if err := objectstore.Check(ctx, store); err != nil {
		x.add("storage", Problem, "", "object store: %v", err)
	} else {
		x.add("storage", OK, "", "the object store %s writes, reads a range, lists and deletes", url)
		x.checkBucketPolicies(ctx, store)
	}
}

// checkBucketPolicies reports what the bucket would do with our objects by itself.
func (x *examination) checkBucketPolicies(ctx context.Context, store objectstore.Store) {
	policies, err := s3store.ReadPolicies(ctx, store, tiering.Folders()...)
	if err != nil {
		x.add("storage", Problem, "", "object store: %v", err)
	}
	const advice = "Remove the rule, or give it a prefix outside that of the cluster."
	if policies.Expiration != "" {
		x.add("storage", Problem, advice,
			"a lifecycle rule of the bucket would delete records that the cluster needs: %q", policies.Expiration)
	}
	if policies.Archiving != "" {
		x.add("storage", Problem, advice,
			"a lifecycle rule of the bucket would archive records, which cannot be read then: %q", policies.Archiving)
	}
	if policies.ArchiveTier != "" {
		x.add("storage", Problem, "Remove that configuration, or give it a prefix outside that of the cluster.",
			"an archive tier of Intelligent-Tiering would archive records, which cannot be read then: %q", policies.ArchiveTier)
	}
	if policies.TiersErr != nil {
		x.add("storage", Warning, "Give the keys s3:GetIntelligentTieringConfiguration, or check yourself that the bucket has no archive tier.",
			"objects get the class INTELLIGENT_TIERING, whose archive tiers would make records unreadable, and these cannot be listed: %v", policies.TiersErr)
	}
	if policies.RulesErr != nil {
		x.add("storage", Skipped, "Give the keys s3:GetLifecycleConfiguration, or look at the rules yourself.",
			"the lifecycle rules of the bucket cannot be read: %v", policies.RulesErr)
	}
	if policies.IgnoresEncryption {
		x.add("storage", Problem, "Choose an encryption that the server has, or set barnabas.encryption.key.file instead.",
			"the server does not confirm the encryption of barnabas.remote.storage.sse, and may store objects in clear")
	}
	if policies.HasObjectLock {
		x.add("storage", Warning, "Choose a short retention period, and expire old versions by a rule.",
			"the bucket has object lock, so deleted records and each checkpoint stay there until their lock ends")
	}
}
