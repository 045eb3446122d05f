package kraftstore

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/metadata/switchstore"
)

func TestCapabilitiesBeforeAndAfterTheMove(t *testing.T) {
	apache := openTest(t, newControllers())
	metadatatest.CheckCapabilities(t, apache, metadata.StoreApache)
	moving := switchstore.New(apache)
	defer moving.Close()
	metadatatest.CheckCapabilities(t, moving, metadata.StoreApache)

	last := moving.Image()
	embedded, err := raftstore.Open(t.Context(), raftstore.Options{Dir: t.TempDir(), NodeID: 2, ClusterID: last.ClusterID(), NoSync: true,
		Initial: func() ([]metadata.Record, error) {
			return []metadata.Record{&metadata.ControllerRecord{ID: 2, Epoch: last.ControllerEpoch() + 1}}, nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer embedded.Close()
	for embedded.Image().Version() <= last.Version() {
		if _, err := embedded.RegisterBroker(t.Context(), metadata.BrokerRegistration{ID: 2}); err != nil {
			t.Fatal(err)
		}
	}
	if err := moving.Retire(); err != nil {
		t.Fatal(err)
	}
	if err := moving.Continue(embedded); err != nil {
		t.Fatal(err)
	}
	metadatatest.CheckCapabilities(t, moving, metadata.StoreEmbedded)
}
