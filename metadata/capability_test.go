package metadata

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write docs/reference/stores.md")

const storesPageHead = `# Features and metadata stores

The controllers of Barnabas keep the metadata unless a cluster has [ZooKeeper](../guides/zookeeper.md) or
[Apache Kafka's controllers](../guides/migrate-from-kraft.md). Nodes of Apache Kafka can join those two, so some
features are off there. A broker has them as soon as it follows the controllers of Barnabas, but it needs a restart to
get its first key or an object store.

A cluster on ZooKeeper gets more features when you
[close it to Apache Kafka](../guides/zookeeper.md#close-the-cluster-to-apache-kafka). Rules for tenants also need
protected znodes there. A cluster can also [leave ZooKeeper](../guides/zookeeper.md#leave-zookeeper) without a stop.

Only the controllers of Barnabas let [a majority of the replicas](../guides/durability.md#after-a-crash-of-all-nodes)
elect a leader after a crash of all nodes.

| feature | Barnabas | ZooKeeper, closed | ZooKeeper | Apache Kafka's controllers |
|---|---|---|---|---|
`

func TestStoresDocumentIsCurrent(t *testing.T) {
	const path = "../docs/reference/stores.md"
	var page strings.Builder
	page.WriteString(storesPageHead)
	for c, row := range capabilities {
		if row.title == "" || row.rejection == nil {
			t.Errorf("capability %d has no title or no rejection", c)
		}
		fmt.Fprintf(&page, "| %s |", row.title)
		for _, kind := range []StoreKind{StoreEmbedded, StoreClosedZooKeeper, StoreZooKeeper, StoreApache} {
			if kind.Supports(Capability(c)) == nil {
				page.WriteString(" yes |")
			} else {
				page.WriteString(" no |")
			}
		}
		page.WriteString("\n")
	}
	if *update {
		if err := os.WriteFile(path, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if written, err := os.ReadFile(path); err != nil || string(written) != page.String() {
		t.Errorf("%s is out of date (%v): run this test with -update", path, err)
	}
}
