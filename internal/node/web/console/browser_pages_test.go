//go:build peers

package console_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// scene is a broker with two people in a browser. alice may do everything. The subtests share it, and each has topics of its own.
type scene struct {
	t          *testing.T
	b          *brokertest.Broker
	c          *kgo.Client
	alice, bob *tab
}

func TestBrowserPagesTellTheTruth(t *testing.T) {
	browser := startBrowser(t)
	b := brokertest.Start(t, secured("num.partitions=1", "barnabas.http.listeners=HTTP://127.0.0.1:0", fastHistory)...)
	c, alice, bob := asAlice(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner())), browser.open(address(b)), browser.open(address(b))
	for p, fields := range map[*tab]map[string]string{alice: {"user": "alice", "password": "secret"}, bob: {"user": "bob", "password": "other"}} {
		p.fill("/login", fields)
		p.send("/login")
	}
	for _, tt := range []struct {
		name string
		run  func(*scene)
	}{
		{"a reload writes no second record", (*scene).reloadAfterWrite},
		{"a replay and a download take all matches", (*scene).takeAllMatches},
		{"a replay without a response may be written", (*scene).replayWithTimeout},
		{"an edit keeps JSON valid", (*scene).breakJSON},
		{"a search uses its bounds or rejects them", (*scene).searchWithBounds},
		{"a reset has all partitions", (*scene).resetUncommittedPartitions},
		{"a partial reset lists its changes", (*scene).resetWithoutPermission},
		{"an outdated skip changes nothing", (*scene).confirmOutdatedSkip},
		{"the lag is that of the command", (*scene).compareLags},
		{"markers are not called records", (*scene).countTransactions},
		{"a group with a hidden topic", (*scene).openGroupWithHiddenTopic},
		{"a paused page says so", (*scene).pauseRefresh},
		{"schemas", (*scene).registerSchemas},
		{"permissions", (*scene).explainPermissions},
		{"lists are searched", (*scene).searchLists},
		{"long names fit", (*scene).showLongNames},
	} {
		t.Run(tt.name, func(t *testing.T) { tt.run(&scene{t, b, c, alice.in(t), bob.in(t)}) })
	}
}

// in returns the tab for a subtest.
func (p *tab) in(t *testing.T) *tab { return &tab{t: t, ctx: p.ctx, url: p.url} }

func (p *tab) lacks(texts ...string) {
	p.t.Helper()
	if have := p.text(); contains(have, texts...) {
		p.t.Errorf("%s says one of %q:\n%s", p.run("location.pathname + location.search"), texts, have)
	}
}

func (p *tab) follow(selector string) {
	p.t.Helper()
	p.leave(fmt.Sprintf("document.querySelector(%q).click()", selector))
}

// reloadUntil loads a page until it has a text.
func (p *tab) reloadUntil(path, text string) {
	p.t.Helper()
	testkit.Eventually(p.t, fmt.Sprintf("%q on %s", text, path), func() error {
		p.visit(path)
		if have := p.text(); !strings.Contains(have, text) {
			return fmt.Errorf("the page is:\n%s", have)
		}
		return nil
	}, testkit.Every(100*time.Millisecond))
}

// settle waits for the promise of a script, and returns its value.
func (p *tab) settle(script string) string {
	p.t.Helper()
	p.run("window.settled = null; (" + script + ").then(value => { window.settled = [value]; }); 0")
	p.waitFor("window.settled")
	return p.run("window.settled[0] ?? ''")
}

// lookAtEachWidth takes pictures of the page, and checks that nothing leaves the window or the frame of its table.
func (p *tab) lookAtEachWidth(name string) {
	p.t.Helper()
	for _, width := range []int64{1180, 820, 390} {
		p.size(width, 800, width == 390)
		p.run("stackWideTables(document); 0") // the event of the new size may still be on its way
		if got := p.run(`[document.documentElement, ...document.querySelectorAll('.table')].filter(e => e.scrollWidth > e.clientWidth).length`); got != "0" {
			p.t.Errorf("%s has %s parts that are too wide for %d pixels", name, got, width)
		}
		p.picture(fmt.Sprint(name, "-", width))
	}
	p.size(1180, 720, false)
}

func (s *scene) write(topic string, partition int32, count int) {
	s.t.Helper()
	all := make([]*kgo.Record, count)
	for i := range all {
		all[i] = &kgo.Record{Topic: topic, Partition: partition, Value: fmt.Appendf(nil, `{"n":%d}`, i)}
	}
	produce(s.t, s.c, all...)
}

func (s *scene) command(format string, args ...any) string {
	s.t.Helper()
	return run(s.t, s.b, "barnabas "+fmt.Sprintf(format, args...))
}

func (s *scene) wantsOffsets(group, want string) {
	s.t.Helper()
	offsets, err := kadm.NewClient(s.c).FetchOffsets(s.t.Context(), group)
	var got []string
	for _, o := range offsets.Sorted() {
		got = append(got, fmt.Sprintf("%s-%d=%d", o.Topic, o.Partition, o.At))
	}
	if err != nil || strings.Join(got, " ") != want {
		s.t.Errorf("group %s has %v, want %s: %v", group, got, want, err)
	}
}

// wantsRecords returns the values of a topic.
func (s *scene) wantsRecords(topic string, count int) []string {
	s.t.Helper()
	all := strings.Fields(s.command("consume %s --from-beginning --exit", topic))
	if len(all) != count {
		s.t.Fatalf("%s has %d records, want %d", topic, len(all), count)
	}
	return all
}

func (s *scene) reloadAfterWrite() {
	s.command("topic create once")
	s.alice.visit("/topics/once/write")
	s.alice.fill("/topics/once/write", map[string]string{"value": "v"})
	s.alice.send("/topics/once/write")
	s.alice.wants("Written: partition 0, offset 0")
	s.alice.picture("written")
	s.alice.leave("location.reload()")
	s.wantsRecords("once", 1)

	defer s.b.RemoveRules(s.b.AddRule(brokertest.Rule{API: "Produce", Topic: "once", After: true, Error: "REQUEST_TIMED_OUT"}))
	s.alice.fill("/topics/once/write", map[string]string{"value": "w"})
	s.alice.send("/topics/once/write")
	s.alice.wants("may have been written")
}

func (s *scene) takeAllMatches() {
	s.command("topic create letters -p 2 && barnabas topic create latest")
	var all []*kgo.Record
	for n := range 60 {
		at := time.Now().Add(time.Duration(n-100) * time.Second)
		all = append(all, &kgo.Record{Topic: "letters", Partition: int32(n % 2), Key: []byte("k"), Value: fmt.Append(nil, n), Timestamp: at},
			&kgo.Record{Topic: "letters", Key: []byte("other"), Timestamp: at})
	}
	produce(s.t, s.c, all...)
	s.alice.visit("/topics/letters/records?key=k")
	file := s.alice.settle(`fetch("/topics/letters/download", {method: "POST", body: new URLSearchParams(new FormData(document.querySelector("[data-rows]")))})
		.then(r => r.text()).then(text => text.trim().split("\n").map(line => JSON.parse(line).timestamp))
		.then(times => times.length + " " + times.every((t, i) => i == 0 || times[i-1] < t))`)
	if file != "60 true" {
		s.t.Errorf("the number of downloaded records, and whether the oldest is first: %s", file)
	}
	s.alice.run(`document.querySelector('[aria-label="Select all"]').click()`)
	s.alice.lookAtEachWidth("matches")
	s.alice.follow("[data-rows] .actions button")
	s.alice.wants("Replay 60 records")
	if target := s.alice.run("document.querySelector('[name=target]').value"); target != "" {
		s.t.Errorf("the form proposes the topic %s for records without an origin", target)
	}
	s.alice.fill("/topics/letters/replay", map[string]string{"target": "latest", "partitioner": "murmur2_random"})
	s.alice.follow("[value=preview]")
	s.alice.follow("[value=execute]")
	s.alice.wants("Replayed 60 records")
	for n, value := range s.wantsRecords("latest", 60) {
		if value != fmt.Sprint(n) {
			s.t.Fatalf("offset %d has the value %s", n, value)
		}
	}
}

func (s *scene) replayWithTimeout() {
	s.command("topic create failed slow -p 2")
	s.write("failed", 0, 4)
	s.write("failed", 1, 1)
	s.alice.visit("/topics/failed/replay?target=slow&record=0/0&record=0/1&record=0/2&record=0/3&record=1/0")
	rule := s.b.AddRule(brokertest.Rule{API: "Produce", Topic: "slow", After: true, Error: "REQUEST_TIMED_OUT"})
	s.alice.follow("[value=execute]")
	s.b.RemoveRules(rule)
	s.alice.wants("Some records may have been written")
	s.alice.lacks("REQUEST_TIMED_OUT")
	s.alice.lookAtEachWidth("replay-unknown")
	s.alice.follow("[value=preview]")
	s.alice.follow("[value=execute]")
	s.wantsRecords("slow", 5)
}

func (s *scene) breakJSON() {
	s.command("topic create edited")
	produce(s.t, s.c, &kgo.Record{Topic: "edited", Value: []byte(`{"a":"b"}`)}, &kgo.Record{Topic: "edited", Value: []byte("{\n\"a\":\"b\"}")})
	for offset := range 2 {
		s.alice.visit(fmt.Sprint("/topics/edited/replay?target=edited&record=0/", offset))
		s.alice.fill("/topics/edited/replay", map[string]string{"value": `{"a":"b}`})
		s.alice.follow("[value=preview]")
		s.alice.wants("no longer valid JSON")
		s.alice.lacks("Replay 1 record")
	}
}

func (s *scene) searchWithBounds() {
	s.command("topic create timed && barnabas group reset-offsets timed -t timed --to-earliest -x")
	start := time.Now().Add(-time.Hour).Truncate(time.Second)
	for n := range 5 {
		produce(s.t, s.c, &kgo.Record{Topic: "timed", Value: fmt.Append(nil, "minute-", n), Timestamp: start.Add(time.Duration(n) * time.Minute)})
	}
	minute := func(n int) int64 { return start.Add(time.Duration(n) * time.Minute).UnixMilli() }
	for _, query := range []string{fmt.Sprint("from=time&at=", minute(0), "&until=3"), fmt.Sprint("from=oldest&until=", minute(3))} {
		s.alice.visit("/topics/timed/records?" + query)
		s.alice.wants("minute-2", "Only records before")
		s.alice.lacks("minute-3")
	}
	s.alice.visit("/topics/timed/records?from=newest&at=-1h")
	s.alice.wants("has no effect")
	s.alice.run(fmt.Sprintf(`{const f = document.querySelector('[name=at]'); f.value = '%d'; f.dispatchEvent(new Event('input'))}; 0`, minute(3)))
	s.alice.follow("[role=search] button")
	s.alice.wants("minute-3")
	s.alice.lacks("minute-2")
	s.alice.visit("/topics/timed/records?where=value.a==1")
	s.alice.wants("could not test all records")
	s.alice.lacks("The search is complete")

	for to, want := range map[string]string{"earliest": "has no effect", "time": "is not a time"} {
		s.alice.visit("/group?id=timed&at=20270105&to=" + to)
		s.alice.send("/group/reset")
		s.alice.wants(want)
	}
}

func (s *scene) resetUncommittedPartitions() {
	s.command("topic create wide -p 4")
	for p := range int32(4) {
		s.write("wide", p, 5)
	}
	s.command("group reset-offsets half -t wide:0,1 --to-latest -x")
	if plan := s.command("group reset-offsets half --all-topics --to-earliest"); strings.Count(plan, "wide") != 4 {
		s.t.Errorf("the command plans:\n%s", plan)
	}
	for _, topic := range []string{"", "wide"} {
		s.alice.visit("/group?id=half&topic=" + topic)
		s.alice.send("/group/reset")
		s.alice.wants("Change 4 offsets")
	}
	s.alice.visit("/group?id=half")
	s.alice.wants("No commit yet", "up to 5")
	s.alice.lookAtEachWidth("uncommitted")
	s.alice.follow(`[form=skip][formaction*="partition=3"]`)
	s.alice.send("/group/reset")
	s.wantsOffsets("half", "wide-0=5 wide-1=5 wide-3=1")
}

func (s *scene) resetWithoutPermission() {
	s.command("topic create mine theirs")
	s.write("mine", 0, 3)
	s.write("theirs", 0, 3)
	s.command("group reset-offsets both -t mine -t theirs --to-earliest -x")
	s.command("acl create --allow-principal User:bob --operation Read --topic mine --group both")
	s.command("acl create --allow-principal User:bob --operation Describe --topic theirs")
	s.bob.visit("/group?id=both&to=latest")
	s.bob.send("/group/reset")
	s.bob.wants("skips up to 6 records")
	s.bob.picture("reset-preview")
	s.bob.send("/group/reset")
	s.bob.wants("You lack the permission Read on topic theirs", "mine\t0\t0\t3\tdone", "theirs\t0\t0\t3\tnot done")
	s.bob.lookAtEachWidth("reset-partial")
	s.wantsOffsets("both", "mine-0=3 theirs-0=0")
}

func (s *scene) confirmOutdatedSkip() {
	s.command("topic create busy")
	s.write("busy", 0, 10)
	s.command("group reset-offsets mover -t busy --to-offset 2 -x")
	s.alice.visit("/group?id=mover")
	s.alice.follow("[form=skip]")
	s.command("group reset-offsets mover -t busy --to-offset 9 -x")
	s.alice.send("/group/reset")
	s.alice.wants("the preview is out of date")
	s.wantsOffsets("mover", "busy-0=9")

	s.alice.visit("/group?id=mover&to=latest")
	s.alice.send("/group/reset")
	s.write("busy", 0, 1) // a new end does not outdate a preview
	s.alice.send("/group/reset")
	s.wantsOffsets("mover", "busy-0=10")
}

func (s *scene) compareLags() {
	s.command("topic create expired && barnabas group reset-offsets late -t expired --to-earliest -x")
	s.write("expired", 0, 11_900)
	var offsets kadm.Offsets
	offsets.AddOffset("expired", 0, 600, -1)
	if deleted, err := kadm.NewClient(s.c).DeleteRecords(s.t.Context(), offsets); err != nil || deleted.Error() != nil {
		s.t.Fatal(deleted, err)
	}
	if out := s.command("group describe late"); !strings.Contains(out, "total lag 11900") || !strings.Contains(out, "600 records deleted unread") {
		s.t.Errorf("the command says:\n%s", out)
	}
	for _, path := range []string{"/groups", "/group?id=late", "/topics/expired"} {
		s.alice.visit(path)
		s.alice.wants("11\u202f900", "600 deleted unread")
	}
	s.alice.reloadUntil("/group?id=late", "at most 11\u202f900")
	s.alice.lookAtEachWidth("deleted-unread")
	s.alice.visit("/")
	s.alice.wants("11\u202f900")
}

func (s *scene) countTransactions() {
	s.command("topic create atomic")
	producer := asAlice(s.t, s.b, kgo.TransactionalID("atomic"))
	for range 3 {
		if err := producer.BeginTransaction(); err != nil {
			s.t.Fatal(err)
		}
		produce(s.t, producer, &kgo.Record{Topic: "atomic"})
		if err := producer.EndTransaction(s.t.Context(), kgo.TryCommit); err != nil {
			s.t.Fatal(err)
		}
	}
	s.alice.reloadUntil("/topics/atomic", "Offsets\n6")
	s.alice.visit("/topics/atomic/records")
	if rows := s.alice.run("document.querySelectorAll('td.value').length"); rows != "3" {
		s.t.Errorf("the list has %s records, want 3", rows)
	}
}

func (s *scene) openGroupWithHiddenTopic() {
	s.command("topic create open secret")
	s.write("open", 0, 7)
	s.command("group reset-offsets modern -t open -t secret --to-earliest -x")
	s.command("acl create --allow-principal User:bob --operation Read --topic open --group modern")
	heartbeat := func(epoch int32) {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = "modern", "m", epoch, 60_000
		req.SubscribedTopicNames, req.Topics = []string{"open", "secret"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if resp, err := req.RequestWith(s.t.Context(), s.c); err != nil || resp.ErrorCode != 0 {
			s.t.Fatal(resp, err)
		}
	}
	heartbeat(0)
	s.bob.visit("/groups")
	s.bob.visit("/group?id=modern")
	s.bob.wants("hides its state and its members", "Lag\n7")
	s.bob.lacks("TOPIC_AUTHORIZATION_FAILED", "secret", "Delete group")
	s.bob.picture("hidden-members")
	s.alice.visit("/security/denials")
	s.alice.lacks("secret")

	s.alice.visit("/group/delete?id=modern")
	s.alice.send("/group/delete?id=modern")
	s.alice.wants("The group has members")
	s.alice.visit("/group?id=modern")
	s.alice.wants("The group has members", "Delete group")
	heartbeat(-1)
	s.alice.settle("refresh()")
	s.alice.lacks("The group has members")
	s.alice.wants("Preview")
}

func (s *scene) pauseRefresh() {
	s.alice.visit("/")
	s.alice.run("getSelection().selectAllChildren(document.querySelector('h1')); 0")
	s.alice.settle("refresh()")
	s.alice.wants("Paused")
	s.alice.lookAtEachWidth("paused")
	s.alice.run("getSelection().removeAllRanges(); 0")
	s.alice.settle("refresh()")
	s.alice.lacks("Paused")
}

func (s *scene) registerSchemas() {
	submit := func(query string, fields map[string]string) {
		s.alice.visit("/schemas/register" + query)
		s.alice.fill("/schemas/register", fields)
		s.alice.send("/schemas/register")
	}
	const parcel = `{"type":"record","name":"Parcel","fields":[{"name":"to","type":"Addr"}%s]}`
	submit("", map[string]string{"subject": "parcels-value ", "schema": `"long"`})
	s.alice.wants("white space")
	register(s.t, s.b, "addr", `{"type":"record","name":"Addr","fields":[]}`)
	submit("", map[string]string{"subject": "parcels-value", "schema": fmt.Sprintf(parcel, ""), "references": "Addr = addr:1"})
	submit("?subject=parcels-value", map[string]string{"schema": fmt.Sprintf(parcel, `,{"name":"kg","type":"int","default":1}`)})
	s.alice.wants("Compare with version 1", "References", "addr")
	submit("?subject=parcels-value", map[string]string{"schema": fmt.Sprintf(parcel, `,{"name":"price","type":"int"}`)})
	s.alice.wants("incompatible", "price")
	s.alice.lacks("oldSchema")
	s.alice.size(1180, 900, false)
	s.alice.picture("incompatible")
	s.alice.size(1180, 720, false)
}

func (s *scene) explainPermissions() {
	s.command("acl create --allow-principal User:erik --operation Read --topic denied-there")
	s.command("acl create --deny-principal User:erik --deny-host 10.0.0.7 --operation Read --topic denied-there")
	s.command("acl create --allow-principal User:erik --allow-host 10.0.0.7 --operation Read --topic allowed-there")
	for _, topic := range []string{"denied-there", "allowed-there"} {
		s.alice.visit("/security/explain?principal=User:erik&name=" + topic)
		s.alice.wants("depends on the address")
		if out := s.command("acl explain User:erik Read topic:%s", topic); !strings.Contains(out, "depends on the address") {
			s.t.Errorf("the command says:\n%s", out)
		}
	}
	s.alice.picture("depends")
	s.alice.visit("/security/explain?principal=User:erik&name=allowed-there&operation=Write")
	s.alice.wants("may not Write")

	const permission = " --allow-principal User:bob --operation Describe --cluster"
	s.command("acl create" + permission)
	s.bob.visit("/security/denials?find=salaries")
	s.bob.wants("only if you have Describe on its topic")
	s.command("acl delete --force" + permission)

	producer := client(s.t, s.b, kgo.SASL(plain.Auth{User: "bob", Pass: "other"}.AsMechanism()), kgo.AllowAutoTopicCreation(), kgo.DisableIdempotentWrite())
	if err := producer.ProduceSync(s.t.Context(), &kgo.Record{Topic: "invoices"}).FirstErr(); err == nil {
		s.t.Fatal("bob may write to invoices")
	}
	s.alice.visit("/security/denials?find=invoices")
	page := s.alice.run("document.body.textContent")
	if write, read := strings.Index(page, "a producer to Write"), strings.Index(page, "a consumer to Read"); write < 0 || write > read {
		s.t.Errorf("Write is not suggested first for a producer:\n%s", page)
	}
}

func (s *scene) searchLists() {
	s.command("topic create orders old-orders")
	s.alice.visit("/brokers/all/settings")
	s.alice.fill("/brokers/all/settings", map[string]string{"set": "barnabas.tenant.rules=orders max.topics=20"})
	s.alice.send("/brokers/all/settings")
	s.alice.reloadUntil("/tenants", "of 20")
	s.alice.follow("td a")
	s.alice.wants("orders")
	s.alice.lacks("old-orders")
	s.alice.visit("/clients?q=KGO")
	s.alice.wants("kgo")
}

func (s *scene) showLongNames() {
	topic, group := strings.Repeat("warehouse", 25), strings.Repeat("accounting", 20)
	s.command("topic create %s", topic)
	produce(s.t, s.c, &kgo.Record{Topic: topic, Key: []byte("customer-1234567"), Value: []byte(`{"item":"green tea","count":3,"price":12.5}`)})
	s.command("group reset-offsets %s -t %s --to-earliest -x", group, topic)
	s.command("acl create --allow-principal User:%s --operation Read --topic %s", group, topic)
	for name, path := range map[string]string{"topics": "/topics?find=w", "groups": "/groups", "group": "/group?id=" + group, "security": "/security",
		"overview": "/", "write": "/topics/" + topic + "/write", "replay": "/topics/" + topic + "/replay?record=0/0&target=" + topic,
		"records": "/topics/" + topic + "/records", "topic": "/topics/" + topic, "partitions": "/topics/" + topic + "?tab=partitions",
		"delete": "/topics/" + topic + "/delete", "brokers": "/brokers"} {
		s.alice.visit(path)
		s.alice.lookAtEachWidth("long-" + name)
	}
	s.alice.size(820, 800, false)
	s.alice.visit("/topics/" + topic + "/records")
	if s.alice.run("document.querySelector('td.value').offsetWidth > 300") != "true" {
		s.t.Error("a value has no room at 820 pixels")
	}
}

func TestBrowserShowsWhatBrokersAreMissing(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "barnabas.console.listener=HTTP://127.0.0.1:0", "min.insync.replicas=1",
		"offsets.topic.num.partitions=3", "offsets.topic.replication.factor=1")
	first := brokers[0]
	c, p := client(t, first), startBrowser(t).open(address(first))

	rule := first.AddRule(brokertest.Rule{API: "ListGroups", Broker: 2, Cut: true})
	p.visit("/groups")
	p.wants("There is no list from broker 2")
	p.picture("groups-missing")
	first.RemoveRules(rule)

	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "moving", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}}}
	if resp, err := create.RequestWith(t.Context(), c); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	runWithoutLogin(t, first, "barnabas group reset-offsets g -t moving --to-earliest -x")
	first.Cause(brokertest.Event{Kind: brokertest.ReplicasOutOfSync, Broker: 3}) // so that the move does not end
	moves := kadm.AlterPartitionAssignmentsReq{"moving": {0: {3}}}
	if moved, err := kadm.NewClient(c).AlterPartitionAssignments(t.Context(), moves); err != nil || moved.Error() != nil {
		t.Fatal(moved, err)
	}
	p.reloadUntil("/reassignments", "moving")
	p.visit("/")
	p.lacks("the first is moving-0")
	for _, path := range []string{"/topics?find=moving", "/topics/moving"} {
		p.visit(path)
		p.wants("eing reassigned")
		p.lacks("nder-replicated:", "partition under-replicated")
	}

	runWithoutLogin(t, first, "barnabas topic create wide -p 2 -r 3")
	brokers[2].Stop()
	p.reloadUntil("/", "2 partitions have a replica that is not in sync")
	p.reloadUntil("/", "2 partitions are under-replicated, 1 partition is offline, 1 reassignment involves it")
	p.wants("Replace a broker", "first add a broker")
	p.picture("broker-down")
	p.visit("/reassignments")
	p.wants("broker 3 is down")
	p.lookAtEachWidth("move-waits")
	p.reloadUntil("/groups", "no coordinator until the return of broker 3")
}
