//go:build long

package s3store

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestSuiteOnAllServers(t *testing.T) {
	kinds := map[string]peers.ObjectStoreKind{"SeaweedFS": peers.SeaweedFS, "Garage": peers.Garage, "MinIO": peers.MinIO, "Ceph": peers.Ceph}
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := peers.StartObjectStore(t, kind)
			testServer(t, server)
			if kind == peers.Garage {
				return // it has no versioning
			}
			t.Run("versioning", func(t *testing.T) {
				versioned, err := server.NewBucket()
				must(t, err)
				must(t, versioned.KeepVersions())
				runSuite(t, func() objectstore.Options { return optionsFor(versioned) })
				t.Run("pages", func(t *testing.T) { testPages(t, open(t, optionsFor(versioned))) })
				t.Run("faults", func(t *testing.T) { testFaults(t, versioned) })
			})
		})
	}
}
