//go:build long

package console_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// A cluster that uses all features loses a broker, and the source of its mirror. With -pictures the test saves what
// docs/guides/console.md shows.
func TestBrowserInAnOutage(t *testing.T) {
	browser := startBrowser(t)
	options, _ := withKeyAndStore(t)
	source := brokertest.Start(t)
	brokers := brokertest.StartCluster(t, 3, append(options, "barnabas.console.listener=HTTP://127.0.0.1:0")...)
	runWithoutLogin(t, source, "barnabas produce east.payments a b c")
	for _, command := range []string{
		"topic create shop.orders -p 6 -r 3",
		"topic create shop.customers -p 3 -r 3 -c cleanup.policy=compact -c barnabas.encryption=true",
		"topic create clicks -p 3 -r 3 -c remote.storage.enable=true",
		"produce clicks a b c",
		"mirror create east east.* --refresh 500ms --execute --from " + source.Address(),
	} {
		runWithoutLogin(t, brokers[0], "barnabas "+command)
	}
	p := visitor(t, brokers[0])
	p.get("/brokers/all/settings")
	p.post("/brokers/all/settings", "set",
		"barnabas.tenant.rules=shop. max.topics=20 max.partitions=10 max.stored.bytes=500GB min.replicas=3, east. max.retention.ms=30d")
	p.until("/mirrors", `<span class="chip good">mirroring</span>`)
	p.until("/tenants", "9 of 10")

	tab := browser.open(address(brokers[0]))
	look := func(name, path string, texts ...string) {
		t.Helper()
		tab.size(390, 1100, true)
		tab.visit(path)
		if wide := tab.run("document.documentElement.scrollWidth"); wide != "390" {
			t.Errorf("%s is %s pixels wide on a phone with 390", path, wide)
		}
		tab.picture("phone-" + name)
		tab.size(1180, 520, false)
		tab.visit(path)
		tab.wants(texts...)
		if text := tab.text(); contains(text, "`", "dial tcp", "context deadline") {
			t.Errorf("%s has backticks, or an error text of Go:\n%s", path, text)
		}
		tab.picture(name)
	}
	look("tenants", "/tenants", "9 of 10")
	look("keys", "/keys", "has the key in use")
	look("marks", "/topics", "encrypted", "tiered", "compacted", "read-only mirror")

	source.Stop()
	brokers[2].Stop()
	p.until("/", "partitions are under-replicated", `A mirror does not copy everything: <span class="chip">brokers 1 and 2<`)
	look("outage", "/", "first add a broker", "barnabas cluster drain 3 --execute", "barnabas mirror describe east")
	look("outage-mirrors", "/mirrors", "not copying")
	look("outage-topics", "/topics", "6 partitions under-replicated")
	look("outage-topic", "/topics/clicks?tab=partitions", "not in sync on broker 3")
}
