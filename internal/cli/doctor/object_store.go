package doctor

import (
	"context"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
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
	}
}
