package doctor

import (
	"context"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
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
	policies, err := objectstore.ReadPolicies(ctx, store, tiering.Folders()...)
	if err != nil {
		x.add("storage", Problem, "", "object store: %v", err)
	}
	if policies.Expiration != "" {
		x.add("storage", Problem, "Remove the rule, or give it a prefix outside that of the cluster.",
			"a lifecycle rule of the bucket would delete records that the cluster needs: %q", policies.Expiration)
	}
	if policies.HasObjectLock {
		x.add("storage", Warning, "Choose a short retention period, and expire old versions by a rule.",
			"the bucket has object lock, so deleted records and each checkpoint stay there until their lock ends")
	}
}
