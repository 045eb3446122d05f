package nodecmd

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestObjectStoreRepairsTheOnlyReplicaOfAnEncryptedTopic(t *testing.T) {
	t.Parallel()
	f, store, key := files{t: t}, filepath.Join(t.TempDir(), "store"), filepath.Join(t.TempDir(), "key")
	f.must(os.Mkdir(store, 0o700))
	_, err := keys.CreateFile(key)
	f.must(err)
	n := newWatched(t, slices.Concat(quickUploads, []string{"barnabas.remote.storage.url=file://" + store,
		"barnabas.encryption.key.file=" + key, "barnabas.encryption=true"})...)
	startWatched(t, n)
	n.command(0, "topic create orders -p 1 -c remote.storage.enable=true")
	for _, value := range []string{"before", "hit", "after"} {
		n.command(0, "produce orders "+value)
	}
	n.await("the upload", func() bool { return n.logOf("orders").IsRemote(2) })
	n.stop()
	n.flipBit("orders", 1)
	n.restart()
	loss := adminapi.Loss{DamagedPartition: adminapi.DamagedPartition{Topic: "orders", TopicID: n.logOf("orders").TopicID().String()},
		OffsetRange: metadata.OffsetRange{From: 1, To: 2}}
	n.findDamage("orders")
	expectMatch(t, "orders-0 from offset 1 to 1 .*: repaired", n.advice(incident.KindRepaired).Detail)

	// While the store cannot be read, neither the command nor the broker gives the record up.
	f.must(os.Rename(store, store+"-unmounted"))
	n.flipBit("orders", 1)
	n.await("the repair to wait for the store", func() bool {
		n.verify("orders", 1)
		return strings.Contains(n.advice(incident.KindDamaged).Detail, "the repair waits for the object store")
	})
	n.command(1, "topic accept-loss orders -x", "the object store may have them", "nothing can be given up yet")
	if _, err := adminapi.AcceptLoss.Call(t.Context(), n.client(), loss); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("the broker responds to a request without a plan with %v", err)
	}

	// The store is back without the objects. They return between the plan and its execution.
	f.must(os.Rename(filepath.Join(store+"-unmounted", "v1", "data"), store+"-data"))
	f.must(os.Rename(store+"-unmounted", store))
	n.advice(incident.KindLost)
	expectMatch(t, "orders +0 +1 +1 +broker", n.command(0, "topic accept-loss orders"))
	f.must(os.CopyFS(filepath.Join(store, "v1", "data"), os.DirFS(store+"-data")))
	_, err = adminapi.AcceptLoss.Call(t.Context(), n.client(), loss)
	f.must(err)
	n.expectValues("consume orders --from-beginning --exit", "before hit after")
}

// verify reads a batch of partition 0, although the node has just written it.
func (n *watched) verify(topic string, offset int64) {
	data, _ := n.logOf(topic).ReadVerified(offset, 1, log.UpToLogEnd)
	data.Region.Release()
}
