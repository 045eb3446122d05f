//go:build peers

package console_test

import (
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// Two people use the console in a real browser. The browser reports scripts that fail and content that the policy
// rejects, which fails the test. With -pictures it saves what docs/guides/console.md shows.
func TestBrowser(t *testing.T) {
	browser := startBrowser(t)
	issuer := startProvider(t, httptest.NewServer)
	b := brokertest.Start(t, secured(append(issuer.settings(t),
		"num.partitions=3", "barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.console.history.interval.ms=1000")...)...)
	c := data(t, b)

	alice := browser.open(address(b))
	alice.picture("login")
	alice.fill("/login", map[string]string{"user": "alice", "password": "wrong"})
	alice.send("/login")
	alice.wants("The name or the password is wrong")
	alice.fill("/login", map[string]string{"user": "alice", "password": "secret"})
	alice.send("/login")
	alice.wants("Partitions", "User:alice") // whether something is wrong depends on the machine's disk too

	createAndUseTopic(t, alice, c)
	watchLag(t, alice, c)
	sortAndOpenRecords(t, alice)
	useSchemasAndQuotas(t, b, alice)
	browseAndResetOffsets(t, alice)
	grantDeniedPermissions(t, b, alice, browser.open(address(b)))
	checkPhoneLayout(t, alice)
}

func createAndUseTopic(t *testing.T, alice *tab, c *kgo.Client) {
	alice.visit("/new-topic")
	alice.fill("/new-topic", map[string]string{"name": "returns", "partitions": "2", "settings": "retention.ms=86400000"})
	alice.waitFor("document.querySelector('.command').innerText.includes('topic create returns -p 2 -c retention.ms=86400000')")
	alice.picture("new-topic")
	alice.send("/new-topic")
	alice.leave(`document.querySelector('.tabs a[href$="settings"]').click()`)
	alice.wants("returns", "retention.ms", "86400000 (1d)")

	alice.visit("/topics/returns/write")
	alice.fill("/topics/returns/write", map[string]string{"key": "order-7", "value": `{"reason": "too small"}`, "headers": "source=shop",
		"partitioner": "murmur2_random"})
	alice.send("/topics/returns/write")
	alice.wants("Written: partition")
	alice.visit("/topics/returns/records?find=small")
	alice.wants("order-7", `{"reason": "too small"}`)
	alice.leave("document.querySelector('td a').click()")
	alice.wants("source", "shop", "too small")

	alice.visit("/topics/returns/records?key=order-7")
	alice.leave(`document.querySelector('a[href*="from=live"]').click()`)
	produce(t, c, &kgo.Record{Topic: "returns", Key: []byte("order-7"), Value: []byte("refunded")})
	alice.waitFor("document.body.innerText.includes('refunded')")

	alice.visit("/topics/returns?tab=settings")
	alice.leave(`document.querySelector('a[href$="returns/settings"]').click()`)
	alice.fill("/topics/returns/settings", map[string]string{"set": "cleanup.policy=compact"})
	alice.waitFor("document.querySelector('.command').innerText.includes('topic alter returns -c cleanup.policy=compact')")
	alice.run(`document.querySelector('[aria-label="Reset retention.ms"]').click()`)
	alice.waitFor("document.querySelector('.command').innerText.includes('-d retention.ms')")
	alice.picture("settings")
	alice.send("/topics/returns/settings")
	alice.wants("Compaction can then remove records")
	alice.run(`document.querySelector('[name=confirm]').click()`)
	alice.send("/topics/returns/settings")
	alice.wants("cleanup.policy", "compact")
}

// watchLag checks that the page of a group shows, without a reload, how the lag grows and falls.
func watchLag(t *testing.T, alice *tab, c *kgo.Client) {
	alice.visit("/group?id=billing")
	lagBecomes := func(n int) {
		t.Helper()
		alice.waitFor(fmt.Sprintf("document.querySelector('.facts dd').innerText == '%d' && document.querySelector('figcaption strong')?.innerText == '%[1]d'", n))
	}
	lagBecomes(140)
	for n := range 300 {
		produce(t, c, order(200+n))
	}
	lagBecomes(440)
	commit(t, c, "billing", 120)
	lagBecomes(140)
	alice.wants("at most 440")
	if curves := alice.run("document.querySelectorAll('.spark .line').length"); curves != "3" {
		t.Errorf("%s of 3 partitions have a curve", curves)
	}
	alice.picture("group")
	if sample := alice.run(`document.querySelector('figure svg').dispatchEvent(new PointerEvent('pointermove', {clientX: 5000}));
		document.querySelector('figure small').innerText`); !strings.HasSuffix(sample, " UTC: 140") {
		t.Errorf("the sample under the pointer is %q", sample)
	}
	alice.visit("/")
	alice.wants("Written", "Lag", "Under-replicated or offline partitions", "Fullest disk", "Groups that are furthest behind")
	alice.size(1180, 640, false) // without the test's data directory
	alice.picture("overview")
	alice.size(1180, 720, false)
}

func sortAndOpenRecords(t *testing.T, alice *tab) {
	for _, tt := range []struct{ path, column, first string }{{"/topics", "size", "orders"}, {"/groups", "lag", "search"}} {
		alice.visit(tt.path)
		alice.leave(fmt.Sprintf(`document.querySelector('th a[href="?sort=-%s"]').click()`, tt.column))
		if first := alice.run("document.querySelector('td').innerText"); first != tt.first {
			t.Errorf("%s by %s begins with %s", tt.path, tt.column, first)
		}
	}
	alice.visit("/topics/orders/records?where=value.id%3D%3D'order-1007'")
	alice.run("document.querySelector('.opens').click()")
	alice.waitFor("document.querySelector('.opened pre .json-key')?.innerText == '\"id\"'")
	alice.wants(`"id": "order-1007"`, "source")
	if rows := alice.run("document.querySelector('.opens').click(); document.querySelectorAll('tbody tr').length"); rows != "1" {
		t.Errorf("the closed list has %s rows", rows)
	}
}

func useSchemasAndQuotas(t *testing.T, b *brokertest.Broker, alice *tab) {
	register(t, b, "payments-value", paymentSchema)
	alice.visit("/topics/payments/write")
	alice.fill("/topics/payments/write", map[string]string{"value": `{"cents": 1999, "note": {"string": "<b id=x>"}}`})
	alice.picture("write")
	alice.send("/topics/payments/write")
	alice.visit("/topics/payments/records")
	alice.run("document.querySelector('.value').click()")
	alice.waitFor("document.querySelector('.opened pre') && !document.querySelector('#x')")
	alice.wants("Avro", `"cents": 1999`, "<b id=x>")
	alice.visit("/topics/payments")
	alice.wants("payments-value")
	alice.visit("/schemas")
	alice.leave("document.querySelector('td a').click()")
	alice.wants("BACKWARD", `"name": "Payment"`)
	alice.picture("schema")
	alice.leave(`document.querySelector('a[href^="/schemas/register"]').click()`)
	alice.run(`{const f = document.querySelector('textarea'); f.value = f.value.replace('"fields": ` +
		`[', '"fields": [{"name": "currency", "type": "string", "default": "EUR"},')}; 0`)
	alice.picture("register")
	alice.send("/schemas/register")
	alice.leave(`document.querySelector('a[href^="/schema/compare"]').click()`)
	alice.waitFor("document.querySelector('ins')?.parentElement.innerText.includes('currency') && !document.querySelector('del')")
	alice.picture("compare")

	alice.visit("/quotas/change")
	alice.fill("/quotas/change", map[string]string{"user": "billing", "set": "consumer_byte_rate=10MB"})
	alice.send("/quotas/change")
	alice.wants("billing", "consumer_byte_rate=10485760")
	alice.picture("quotas")
	alice.visit("/security/allow")
	alice.fill("/security/allow", map[string]string{"principal": "User:billing", "operation": "consumer", "name": "order", "group": "billing"})
	alice.run("document.querySelector('[name=prefixed]').click()")
	alice.picture("preset")
	alice.send("/security/allow")
	alice.leave("document.querySelector('td a').click()")
	alice.wants("topics that begin with order", "groups that begin with billing", "consumer_byte_rate")
	alice.picture("principal")
	alice.visit("/topics/orders")
	alice.wants("search")
	alice.leave(`document.querySelector('.tabs a[href$="acls"]').click()`)
	alice.wants("User:billing", "topics that begin with order")
	alice.visit("/reassignments")
	alice.wants("No partition is being reassigned")
}

func browseAndResetOffsets(t *testing.T, alice *tab) {
	// The keyboard reaches the link to the content first, and / the search.
	alice.visit("/topics")
	alice.press("\t")
	alice.waitFor("document.activeElement.className == 'skip'")
	alice.press("/")
	alice.waitFor("document.activeElement.name == 'find'")
	alice.visit("/topics")
	alice.picture("topics")
	alice.visit("/topics/orders")
	alice.picture("topic")
	color := func(link string) string {
		return alice.run(`getComputedStyle(document.querySelector('a[href$="/` + link + `"]')).color`)
	}
	if color("delete") == color("write") {
		t.Error("the button that deletes the topic looks like the one that writes a record")
	}
	alice.dark(true)
	alice.picture("topic-dark")
	alice.dark(false)
	alice.visit("/topics/orders?tab=partitions")
	alice.picture("partitions")
	alice.visit("/topics/orders/records?limit=15")
	alice.run("document.querySelectorAll('.opens')[2].click()")
	alice.waitFor("document.querySelector('.opened pre')")
	alice.picture("records")
	alice.size(1920, 720, false)
	if wide := alice.run("document.querySelector('td.value').offsetWidth > 1100"); wide != "true" {
		t.Error("the values do not use the width of the window")
	}
	alice.size(1180, 720, false)
	const background = "getComputedStyle(document.body).backgroundColor"
	alice.dark(true)
	dark := alice.run(background)
	alice.picture("records-dark")
	alice.dark(false)
	if alice.run(background) == dark {
		t.Errorf("the page is %s in dark and in light", dark)
	}
	alice.visit("/groups")
	alice.wants("billing")
	alice.picture("groups")
	alice.visit("/group?id=billing")
	alice.leave("document.querySelector('[form=skip]').click()")
	alice.wants("The group skips this record", "Change 1 offset")
	alice.visit("/group?id=billing")
	alice.fill("/group/reset", map[string]string{"to": "latest"})
	alice.send("/group/reset")
	alice.wants("Offsets that will change")
	alice.picture("reset")
	alice.send("/group/reset")
	alice.wants("changed")
	if lag := alice.run("document.querySelector('.facts dd').innerText"); lag != "0" {
		t.Errorf("the lag is %s after the reset", lag)
	}
	alice.visit("/brokers")
	alice.picture("brokers")
}

// grantDeniedPermissions logs carol in at the provider. She lacks a permission, and alice grants it from the list of denials.
func grantDeniedPermissions(t *testing.T, b *brokertest.Broker, alice, carol *tab) {
	carol.leave("document.querySelector('.login .button').click()")
	carol.wants("User:carol")
	pages := []string{"/", "/topics", "/groups", "/security", "/security/denials", "/security/explain?principal=User:erik&name=x", "/security/new-user",
		"/brokers", "/brokers/all/settings", fmt.Sprintf("/brokers/%d/settings?settings=all", inspect.Broker(b).NodeID),
		"/topics?sort=-size", "/topics?sort=-rate", "/groups?sort=-lag", "/schemas", "/schema?subject=payments-value",
		"/quotas", "/reassignments", "/security/principal?name=User:billing"}
	for _, path := range pages {
		carol.visit(path)
		if text := carol.text(); contains(text, "orders", "billing", "User:alice", "SASL_PLAINTEXT", "Fullest disk", "cents", "Avro", "byte_rate") {
			t.Errorf("%s shows carol what she may not see:\n%s", path, text)
		}
	}
	for _, path := range []string{"/schema?subject=payments-value", "/quotas", "/reassignments", "/security/principal?name=User:billing"} {
		carol.visit(path)
		carol.wants("Not allowed")
	}
	for _, operation := range []string{"Describe", "Read"} {
		carol.visit("/topics/orders/records")
		carol.wants("You lack the permission " + operation)
		carol.picture("denial")
		alice.visit("/security/denials")
		alice.wants("barnabas acl create --allow-principal User:carol --operation " + operation + " --topic orders")
		alice.picture("denials")
		alice.visit("/security/explain?principal=User:carol&name=orders&operation=" + operation)
		alice.wants("User:carol may not " + operation)
		alice.picture("explain")
		alice.visit("/security/denials?find=orders")
		alice.leave("document.querySelector('.remedy > div:last-child > a').click()")
		alice.picture("allow")
		alice.send("/security/allow")
		alice.wants("User:carol")
	}
	alice.picture("security")
	carol.visit("/topics/orders/records")
	carol.wants("order-")
	for _, path := range []string{"/topics/orders", "/topics/orders?tab=acls"} {
		carol.visit(path)
		if text := carol.text(); contains(text, "billing", "search") {
			t.Errorf("%s shows carol the topic's groups or ACLs:\n%s", path, text)
		}
	}
}

// checkPhoneLayout checks that pages of each kind fit a phone, and that each of their fields has a label.
func checkPhoneLayout(t *testing.T, alice *tab) {
	alice.size(390, 1100, true)
	for n, path := range []string{"/", "/security/denials", "/topics/orders/records", "/topics/orders/settings", "/group?id=billing",
		"/topics", "/topics/orders", "/groups", "/clients", "/brokers", "/security", "/schemas", "/schema?subject=payments-value", "/quotas",
		"/schemas/register", "/schema/compare?subject=payments-value&from=1&to=2", "/topics/orders?tab=partitions", "/topics/orders?tab=acls"} {
		alice.visit(path)
		if wide := alice.run("document.documentElement.scrollWidth"); wide != "390" {
			t.Errorf("%s is %s pixels wide on a phone with 390", path, wide)
		}
		if cut := alice.run("[...document.querySelectorAll('.table')].filter(t => t.scrollWidth > t.clientWidth).length"); cut != "0" {
			t.Errorf("%s has %s tables that are cut on a phone", path, cut)
		}
		if bare := alice.run("[...document.querySelectorAll('input:not([type=hidden]), select, " +
			"textarea')].filter(f => !f.labels.length && !f.ariaLabel).length"); bare != "0" {
			t.Errorf("%s has %s fields without a label", path, bare)
		}
		alice.picture(fmt.Sprint("phone-", n))
	}
}

// data fills a broker with what a shop may have, and returns a client of alice.
func data(t *testing.T, b *brokertest.Broker) *kgo.Client {
	t.Helper()
	c := asAlice(t, b, kgo.ProducerLinger(0))
	admin := kadm.NewClient(c)
	for _, name := range []string{"customers", "orders", "payments", "shipments"} {
		if _, err := admin.CreateTopic(t.Context(), 3, 1, map[string]*string{"retention.ms": kadm.StringPtr("604800000")}, name); err != nil {
			t.Fatal(err)
		}
	}
	for n := range 200 {
		produce(t, c, order(n))
	}
	commit(t, c, "billing", 20)
	commit(t, c, "search", 50)
	return c
}

func order(n int) *kgo.Record {
	random, items, id := rand.New(rand.NewPCG(1, uint64(n))), []string{"green tea", "teapot", "cups", "honey"}, fmt.Sprintf("order-%d", 1000+n)
	return &kgo.Record{Topic: "orders", Key: []byte(id), Headers: []kgo.RecordHeader{{Key: "source", Value: []byte("shop")}},
		Value: fmt.Appendf(nil, `{"id":"%s","item":"%s","count":%d,"price":%d.%02d}`, id,
			items[random.IntN(len(items))], 1+random.IntN(5), 3+random.IntN(40), random.IntN(100))}
}

// commit commits the same offset in all partitions of the orders.
func commit(t *testing.T, c *kgo.Client, group string, at int64) {
	t.Helper()
	offsets := kadm.Offsets{}
	for p := range int32(3) {
		offsets.AddOffset("orders", p, at, -1)
	}
	if err := kadm.NewClient(c).CommitAllOffsets(t.Context(), group, offsets); err != nil {
		t.Fatal(err)
	}
}

func contains(text string, any ...string) bool {
	for _, s := range any {
		if strings.Contains(text, s) {
			return true
		}
	}
	return false
}

func TestBrowserSubmitsOnceForADoubleClick(t *testing.T) {
	b := brokertest.Start(t, "barnabas.console.listener=HTTP://127.0.0.1:0")
	b.CreateTopics(brokertest.Topic{Name: "t", Partitions: 1})
	produce(t, client(t, b), &kgo.Record{Topic: "t", Value: []byte("x")})
	p := startBrowser(t).open(address(b))
	p.visit("/topics/t/replay?record=0/0&target=t")
	got := p.run(`let submitted = 0;
		addEventListener("submit", e => { submitted++; e.preventDefault(); });
		for (const detail of [1, 2])
			document.querySelector("[value=execute]").dispatchEvent(new MouseEvent("click", {detail, bubbles: true, cancelable: true}));
		submitted`)
	if got != "1" {
		t.Errorf("the form was submitted %s times", got)
	}
}
