package console_test

import (
	"context"
	"flag"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// waitTimeout is how long a page may take. It is long because test machines can be slow.
const waitTimeout = time.Minute

// pictures is where the browser test writes pictures of the pages.
var pictures = flag.String("pictures", "", "directory for pictures of the pages")

// startBroker starts the broker whose console a test uses. The tests of other metadata stores replace it.
var startBroker = brokertest.Start

// secured returns the options of a broker whose users log in. alice may do everything.
func secured(more ...string) []string {
	return append([]string{"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret" user_bob="other";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:alice",
		"connection.failed.authentication.delay.ms=0", "barnabas.console.listener=HTTP://127.0.0.1:0"}, more...)
}

func address(b *brokertest.Broker) string { return "http://" + b.Address("CONSOLE") }

// person uses the console as a browser without scripts does.
type person struct {
	t      *testing.T
	http   *http.Client
	url    string
	status int
	page   string
	token  string
}

func visitor(t *testing.T, b *brokertest.Broker) *person {
	t.Helper()
	jar, _ := cookiejar.New(nil)
	p := &person{t: t, http: &http.Client{Jar: jar, Timeout: 2 * time.Minute}, url: address(b)}
	t.Cleanup(p.http.CloseIdleConnections)
	return p
}

func logIn(t *testing.T, b *brokertest.Broker, user, password string) *person {
	t.Helper()
	p := visitor(t, b)
	p.get("/login")
	p.post("/login", "user", user, "password", password)
	if p.status != http.StatusOK {
		t.Fatalf("login of %s: status %d\n%s", user, p.status, p.page)
	}
	return p
}

var tokenField = regexp.MustCompile(`name="token" value="([^"]+)"`)

func (p *person) do(r *http.Request) {
	p.t.Helper()
	resp, err := p.http.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	p.status, p.page = resp.StatusCode, string(body)
	if m := tokenField.FindStringSubmatch(p.page); m != nil {
		p.token = m[1]
	}
}

func (p *person) get(path string) {
	p.t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), http.MethodGet, p.url+path, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	p.do(r)
}

// post sends a form with the token of the last page. fields are names and values, alternately.
func (p *person) post(path string, fields ...string) {
	p.t.Helper()
	form := url.Values{"token": {p.token}}
	for i := 0; i < len(fields); i += 2 {
		form.Add(fields[i], fields[i+1])
	}
	r, err := http.NewRequestWithContext(context.Background(), http.MethodPost, p.url+path, strings.NewReader(form.Encode()))
	if err != nil {
		p.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	p.do(r)
}

// wants fails the test unless the page has the status and the texts.
func (p *person) wants(what string, status int, texts ...string) {
	p.t.Helper()
	page := html.UnescapeString(p.page)
	defer func() {
		if p.t.Failed() {
			p.t.FailNow() // one page is enough to read
		}
	}()
	if p.status != status {
		p.t.Errorf("%s: status %d, want %d\n%s", what, p.status, status, page)
		return
	}
	for _, text := range texts {
		if !strings.Contains(page, text) {
			p.t.Errorf("%s: the page does not have %q:\n%s", what, text, page)
		}
	}
}

func (p *person) lacks(what string, texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		if strings.Contains(html.UnescapeString(p.page), text) {
			p.t.Fatalf("%s: the page has %q:\n%s", what, text, p.page)
		}
	}
}

func client(t *testing.T, b *brokertest.Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.Address())}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func produce(t *testing.T, c *kgo.Client, records ...*kgo.Record) {
	t.Helper()
	if err := c.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func TestTopicsAndRecordsAreMadeAndFound(t *testing.T) {
	b := startBroker(t, "barnabas.console.listener=HTTP://127.0.0.1:0", "num.partitions=2")
	p := visitor(t, b)
	p.get("/")
	p.wants("an empty broker", 200, "Partitions", "User:ANONYMOUS")
	p.get("/new-topic")
	p.post("/new-topic", "do", "command", "name", "orders", "partitions", "3", "settings", "retention.ms=1000\r\n")
	if want := "barnabas topic create orders -p 3 -c retention.ms=1000"; p.page != want {
		t.Errorf("the command line is %s, want %s", p.page, want)
	}
	p.post("/new-topic", "name", "orders", "partitions", "3", "settings", "max.message.bytes=100000\r\n")
	p.wants("a new topic", 200, "<h1>orders</h1>")
	p.get("/topics/orders?tab=settings")
	p.wants("its settings", 200, "max.message.bytes", "100000", "this topic")
	p.get("/new-topic")
	p.post("/new-topic", "name", "orders")
	p.wants("the same topic again", 200, "already exists")
	p.post("/new-topic", "name", "bad name")
	p.wants("a bad name", 200, `role="alert"`)
	p.get("/topics")
	p.wants("the topics", 200, `<a href="/topics/orders">orders</a>`)

	p.get("/topics/orders/write")
	p.post("/topics/orders/write", "key", "k1", "value", `{"id": 7,`+"\r\n"+`"item": "tea"}`, "headers", "trace=abc", "partitioner", "murmur2_random")
	p.wants("a record", 200, "Written:")
	p.post("/topics/orders/write", "value", "two\r\nlines", "partition", "1")
	p.post("/topics/orders/write", "key", "k1", "delete", "yes", "partition", "9")
	p.wants("a partition that does not exist", 200, "has no partition 9")
	p.get("/topics/orders/records?find=tea")
	p.wants("a search", 200, `"item": "tea"`, "k1")
	p.lacks("a search", "lines")
	p.get("/topics/orders/records?find=absent")
	p.wants("a search for nothing", 200, "None of 2 records")
	p.get("/topics/orders/records?partition=1&from=oldest")
	p.wants("a partition", 200, `two\nlines`)
	p.get("/topics/orders/records/1/0")
	p.wants("one record", 200, "two\nlines", "barnabas consume orders -p 1 --offset 0")
	p.get("/topics/orders/records/1/0/value")
	if p.page != "two\nlines" {
		t.Errorf("the downloaded value is %q", p.page)
	}
	for path, status := range map[string]int{"/topics/none": 404, "/topics/orders?tab=x": 400,
		"/topics/orders/records/1/5": 400, "/topics/orders/records/9/0": 404, "/nothing": 404,
		"/topics/orders/records?from=offset&at=x": 400, "/topics/orders/records?from=time&at=x": 400, "/group?id=": 400} {
		p.get(path)
		p.wants(path, status, `role="alert"`)
	}
}

// The newest records come first, and the links lead through all of a partition.
func TestPagesOfRecordsLeaveOutNone(t *testing.T) {
	b := startBroker(t, "barnabas.console.listener=HTTP://127.0.0.1:0", "num.partitions=1")
	c := client(t, b, kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	const records, onPage = 25, 10
	for i := range records {
		produce(t, c, kgo.StringRecord(fmt.Sprintf("value %d.", i)))
	}
	p := visitor(t, b)
	link := regexp.MustCompile(`<a href="([^"]+)">Older records</a>`)
	row := regexp.MustCompile(`value (\d+)\.`)
	next := records - 1
	for path := "/topics/t/records?partition=0&limit=10"; path != ""; {
		p.get(path)
		found := row.FindAllStringSubmatch(p.page, -1)
		if want := min(onPage, next+1); len(found) != want {
			t.Fatalf("%s has %d records, want %d", path, len(found), want)
		}
		for _, m := range found {
			if m[1] != fmt.Sprint(next) {
				t.Fatalf("%s has value %s, want %d", path, m[1], next)
			}
			next--
		}
		path = ""
		if m := link.FindStringSubmatch(p.page); m != nil {
			path = "/topics/t/records" + html.UnescapeString(m[1])
		}
	}
	if next != -1 {
		t.Errorf("the pages end before value %d", next)
	}
}

func TestOffsetsMoveAsPreviewed(t *testing.T) {
	b := startBroker(t, "barnabas.console.listener=HTTP://127.0.0.1:0", "num.partitions=2")
	c := client(t, b, kgo.AllowAutoTopicCreation(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range 10 {
		produce(t, c, &kgo.Record{Topic: "t", Partition: int32(i % 2), Value: []byte("x")})
	}
	admin := kadm.NewClient(c)
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, 4, -1)
	offsets.AddOffset("t", 1, 1, -1)
	const group = `a&b "<i>/..`
	if err := admin.CommitAllOffsets(t.Context(), group, offsets); err != nil {
		t.Fatal(err)
	}
	p := visitor(t, b)
	p.get("/groups")
	p.wants("the groups", 200, group, `<td class="n">5</td>`)
	if strings.Contains(p.page, "<i>/") {
		t.Error("the name of a group is a part of the page")
	}
	p.get("/group?id=" + url.QueryEscape(group))
	p.wants("the group", 200, group, "Empty")
	p.post("/group/reset", "id", group, "to", "offset", "at", "4")
	p.wants("the plan", 200, `value="t/1/4"`, "Change 1 offset", "--to-offset 4 --execute")
	p.post("/group/reset", "id", group, "do", "execute", "move", "t/1/4", "plan", p.attribute(`name="plan" value=`))
	p.wants("the change", 200, "1 committed offset changed")
	if now, err := admin.FetchOffsets(t.Context(), group); err != nil || now["t"][0].At != 4 || now["t"][1].At != 4 {
		t.Errorf("the offsets are %v, %v", now, err)
	}
	p.post("/group/reset", "id", group, "do", "execute", "move", "t/1")
	p.wants("a damaged plan", 200, "The plan is damaged")
}

// Responses have data from records, groups and clients of other people. None of it may become a part of a page.
func TestPagesEscapeWhatClientsWrite(t *testing.T) {
	b := startBroker(t, "barnabas.console.listener=HTTP://127.0.0.1:0", "num.partitions=1")
	const mark = `"'><b id=x>`
	c := client(t, b, kgo.ClientID(mark), kgo.AllowAutoTopicCreation(), kgo.ConsumerGroup(mark), kgo.ConsumeTopics("t"), kgo.InstanceID(mark))
	produce(t, c, &kgo.Record{Topic: "t", Key: []byte(mark), Value: []byte(mark + "\u202e"), Headers: []kgo.RecordHeader{{Key: mark, Value: []byte(mark)}}},
		&kgo.Record{Topic: "t", Value: []byte(`["` + "\u202e" + `</script><b id=x>"]`)})
	if f := c.PollFetches(t.Context()); f.Err() != nil {
		t.Fatal(f.Err())
	}
	if err := c.CommitUncommittedOffsets(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := visitor(t, b)
	for _, path := range []string{"/", "/groups", "/group?id=" + url.QueryEscape(mark), "/topics/t/records", "/topics/t/records/0/0", "/topics/t/records/0/1",
		"/topics/t/records?find=" + url.QueryEscape(mark), "/topics?find=" + url.QueryEscape(mark),
		"/security/allow?principal=" + url.QueryEscape(mark), "/login?next=" + url.QueryEscape(mark)} {
		p.get(path)
		if p.status != 200 || strings.Contains(p.page, "<b ") {
			t.Errorf("%s: status %d\n%s", path, p.status, p.page)
		}
		if strings.Contains(p.page, "\u202e") {
			t.Errorf("%s can reverse the direction of text", path)
		}
	}
}

// A user sees and does what the ACLs allow, as with every other client.
func TestPagesShowWhatACLsAllow(t *testing.T) {
	b := startBroker(t, secured()...)
	alice := client(t, b, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()), kgo.AllowAutoTopicCreation())
	produce(t, alice, &kgo.Record{Topic: "treasury", Value: []byte("treasure")}, &kgo.Record{Topic: "orders", Value: []byte("tea")})
	offsets := kadm.Offsets{}
	offsets.AddOffset("treasury", 0, 0, -1)
	if err := kadm.NewClient(alice).CommitAllOffsets(t.Context(), "treasury", offsets); err != nil {
		t.Fatal(err)
	}
	for _, a := range []metadata.ACL{{ResourceName: "orders", Operation: 8}, {ResourceName: "orders", Operation: 10}} {
		a.ResourceType, a.PatternType, a.Principal, a.Host, a.Permission = 2, 3, "User:bob", "*", 3
		if errs, err := inspect.Store(b).CreateACLs(t.Context(), []metadata.ACL{a}); err != nil || errs[0] != nil {
			t.Fatal(err, errs)
		}
	}
	bob := logIn(t, b, "bob", "other")
	for _, path := range []string{"/", "/topics", "/topics?only=trouble", "/topics?only=internal", "/groups", "/brokers", "/security", "/topics/orders"} {
		bob.get(path)
		bob.wants(path, 200)
		bob.lacks(path, "treasury", "treasure", "User:alice")
	}
	bob.get("/topics/treasury")
	known := bob.page
	bob.wants("a topic without permission", 403, "barnabas acl create --allow-principal User:bob --operation Describe --topic treasury")
	bob.get("/topics/absent")
	if bob.status != 403 || strings.ReplaceAll(bob.page, "absent", "treasury") != known {
		t.Error("the page reveals whether a hidden topic exists")
	}
	bob.get("/group?id=treasury")
	bob.wants("a group without permission", 403, "--group treasury")
	bob.get("/topics/orders/records")
	bob.wants("records without permission", 403, "--operation Read --topic orders")
	bob.get("/new-topic")
	bob.post("/new-topic", "name", "mine")
	bob.wants("a topic without permission to create it", 200, "You lack the permission Create")
	bob.post("/topics/orders/write", "value", "x")
	bob.wants("a record without permission to write", 200, "You lack the permission Write")
	bob.post("/security/allow", "principal", "User:bob", "operation", "All", "type", "Topic", "name", "*")
	bob.wants("an ACL without permission to alter", 200, "You lack the permission Alter")

	admin := logIn(t, b, "alice", "secret")
	admin.post("/security/allow", "principal", "User:bob", "operation", "Read", "type", "Topic", "name", "orders")
	admin.wants("an ACL", 200, "User:bob", "Read")
	bob.until("/topics/orders/records", "tea") // the leader may be another broker
	bob.wants("records after the ACL", 200, "tea")
}

func TestConsoleReadsFromEveryBroker(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2,
		"barnabas.console.listener=HTTP://127.0.0.1:0", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:root", "min.insync.replicas=1", "barnabas.address.principals=127.0.0.0/8=User:root",
		"listener.name.console.barnabas.address.principals=127.0.0.0/8=User:bob")
	c := client(t, brokers[0], kgo.RecordPartitioner(kgo.ManualPartitioner()))
	admin := kadm.NewClient(c)
	if _, err := admin.CreateTopic(t.Context(), 2, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	for n := range int32(2) {
		produce(t, c, &kgo.Record{Topic: "t", Partition: n, Value: fmt.Appendf(nil, "from %d.", n)})
	}
	p := visitor(t, brokers[0])
	p.get("/topics/t/records")
	p.wants("bob without permission", 403, "User:bob")
	for _, operation := range []acl.Operation{acl.Read, acl.Describe} {
		if errs, err := inspect.Store(brokers[0]).CreateACLs(t.Context(), []metadata.ACL{{ResourceType: 2,
			ResourceName: "t", PatternType: 3, Principal: "User:bob", Host: "127.0.0.0/8", Operation: operation, Permission: 3}}); err != nil || errs[0] != nil {
			t.Fatal(err, errs)
		}
	}
	for _, b := range brokers {
		p := visitor(t, b)
		// The other broker learns of the ACLs later.
		testkit.Eventually(t, "the records of both partitions", func() error {
			p.get("/topics/t/records")
			if p.status == 200 && strings.Contains(p.page, "from 0.") && strings.Contains(p.page, "from 1.") {
				return nil
			}
			return fmt.Errorf("status %d\n%s", p.status, p.page)
		}, testkit.Every(20*time.Millisecond))
		p.get("/brokers")
		p.wants("the brokers", 200, "You lack the permission Describe on the cluster")
	}
}
