package nodecmd

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// pass moves the clock of the watch in steps, because the watch takes a jump for a pause of the process.
func (n *watched) pass(d time.Duration) {
	const step = 10 * time.Second
	for range d / step {
		n.ahead += step
		n.check()
	}
}

// startWithOrders starts a node whose topic "orders" has two records of an age.
func startWithOrders(t *testing.T, age time.Duration, options ...string) *watched {
	n := newWatched(t, append(options, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")...)
	n.clock = new(clock.Clock)
	startWatched(t, n)
	producer := n.client(kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(10*time.Millisecond))
	for range 2 {
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-age)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// readOneOrder returns a member that has committed the first record.
func (n *watched) readOneOrder(group string, options ...kgo.Opt) *kgo.Client {
	c := n.client(append(options, kgo.ConsumerGroup(group), kgo.ClientID(group+"-1"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.RebalanceTimeout(5*time.Minute))...)
	if err := c.CommitRecords(n.t.Context(), c.PollRecords(n.t.Context(), 1).Records()...); err != nil {
		n.t.Fatal(err)
	}
	return c
}

func TestConsumerThatBlocksAndLeavesIsStuck(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	classic, stopped := n.readOneOrder("classic"), n.readOneOrder("stopped")
	modern := n.readOneOrder("modern", kgo.ServerSideBalancer())
	n.command(0, "group list --type consumer", "modern")
	n.pass(time.Minute)
	stopped.LeaveGroup()
	n.pass(230 * time.Second)
	classic.LeaveGroup()
	modern.LeaveGroup()
	n.pass(time.Minute)
	for _, group := range []string{"classic", "modern"} {
		n.says(fmt.Sprintf(`stuck: group "%s" stays at offset 1 of orders-0, with 1 record left. Client "%[1]s-1" at \S+ stopped there, and then left`, group))
	}
	for _, i := range n.watch.Open() {
		if i.Subject.Group == "stopped" {
			t.Error(i.Text())
		}
	}
}

func TestShareGroupCanBeStuck(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	n.command(0, "group reset-offsets workers --share -t orders --to-earliest --execute", "orders")
	worker := n.client(kgo.ShareGroup("workers"), kgo.ClientID("worker-1"), kgo.ConsumeTopics("orders"))
	worker.PollFetches(t.Context())
	n.says(`stuck: group "workers" stays at offset 0 of orders-0, with 2 records left. Client "worker-1"`, func() { n.pass(6 * time.Minute) })
}

// live is like pass, but the records grow older too. The members need longSession.
func (n *watched) live(d time.Duration) {
	for range d / (10 * time.Second) {
		n.clock.Advance(10*time.Second, func() {})
		n.pass(10 * time.Second)
	}
}

var longSession = kgo.SessionTimeout(30 * time.Minute)

func (n *watched) writeOrders(producer *kgo.Client, count int, timestamp time.Time) {
	n.t.Helper()
	var records []*kgo.Record
	for range count {
		records = append(records, &kgo.Record{Topic: "orders", Timestamp: timestamp})
	}
	if err := producer.ProduceSync(n.t.Context(), records...).FirstErr(); err != nil {
		n.t.Fatal(err)
	}
}

// commitNext reads and commits so many records.
func (n *watched) commitNext(c *kgo.Client, count int) {
	n.t.Helper()
	for count > 0 {
		records := c.PollRecords(n.t.Context(), count).Records()
		if err := c.CommitRecords(n.t.Context(), records...); err != nil {
			n.t.Fatal(err)
		}
		count -= len(records)
	}
}

// A backfill writes records that are six days old. One group is a record behind, one keeps its offsets elsewhere, and one is too slow.
func TestAdviceForUnreadRecordsNearRetention(t *testing.T) {
	t.Parallel()
	const age = 6 * 24 * time.Hour
	n := startWithOrders(t, age)
	producer := n.client()
	follower, database, slow := n.readOneOrder("indexer", longSession), n.readOneOrder("database", longSession), n.readOneOrder("billing", longSession)
	for range 12 {
		n.writeOrders(producer, 4, time.Now().Add(-age))
		n.commitNext(follower, 4)
		n.commitNext(slow, 1)
		database.PollFetches(t.Context())
		n.live(20 * time.Second)
	}
	n.wantGroupNotices("billing retention")
	expectMatch(t, `lag time [2-5]\ds `, n.command(0, "group describe indexer"))
	expectMatch(t, `lag time [34]m`, n.command(0, "group describe billing"))
	n.says(`WARN Retention will soon delete unread records: group "billing" has not committed offset \d+ of orders-0, which has reached 85% of retention.ms`)
	n.command(0, "cluster status", "config set topic orders retention.ms=1209600000`; then repair or add consumers")
	a := n.advice(incident.KindRetention, func() { n.ahead += 10 * time.Second })
	a.run("config set topic", 0)
	a.awaitEnd()
}

// A restart stands for a move of both the coordinator and the leader. No broker then knows when the records have arrived.
func TestGroupThatIsBehindIsStillAtRiskAfterARestart(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 6*24*time.Hour)
	n.writeOrders(n.client(), 10, time.Now().Add(-6*24*time.Hour))
	n.stop()
	startWatched(t, n)
	slow := n.readOneOrder("billing")
	for range 4 {
		n.commitNext(slow, 1)
		n.pass(20 * time.Second)
	}
	n.wantGroupNotices("billing retention")
	n.command(0, "group describe billing", "lag time 6d")
}

func TestGroupThatFallsBehindIsNamed(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	producer := n.client()
	slow, quick := n.readOneOrder("billing", longSession), n.readOneOrder("shipping", longSession)
	for range 13 {
		n.writeOrders(producer, 5, n.clock.Now())
		n.commitNext(slow, 1)
		n.commitNext(quick, 5)
		n.live(time.Minute)
	}
	n.wantGroupNotices("billing lag")
	n.command(0, "cluster status", "group billing falls ever further behind, most in orders-0", "add consumers")
	a := n.advice(incident.KindLag)
	a.run("group describe", 0, "orders")
	n.commitNext(slow, 10)
	n.live(time.Minute)
	a.awaitEnd()
}

// The producer sends its timestamps in seconds, so retention deletes its records at once.
func TestLossByWrongTimestampsIsSummedAndExplained(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	producer, inSeconds := n.client(), time.UnixMilli(time.Now().Unix())
	n.readOneOrder("report").Close()
	for run := range int64(2) {
		n.writeOrders(producer, 101, inSeconds)
		n.deleteOrdersBefore(102 + 101*run)
		n.pass(10 * time.Second)
		n.readOneOrder("report").Close()
		n.pass(10 * time.Second)
	}
	a := n.advice(incident.KindSkipped)
	expectMatch(t, `has not read 201 records of orders\..* older than retention.ms when they were written: .* 1970-01-`, a.Text())
	n.command(0, "cluster status", "has skipped 201 records", "correct the producer's timestamps")
	n.writeOrders(producer, 1, time.Now()) // retention would delete the rest while the advice runs
	a.run("config set topic", 0)
	n.writeOrders(producer, 1, inSeconds)
	n.command(0, "consume orders --offset 205 --max 1 -o json", `"timestampType":"LogAppendTime"`)
}

func (n *watched) wantNoGroupNotice() {
	n.t.Helper()
	for _, i := range n.watch.Open() {
		if i.Subject.Group != "" {
			n.t.Fatal(i.Text())
		}
	}
}

// wantGroupNotices compares the notices about groups, each as "GROUP KIND".
func (n *watched) wantGroupNotices(want ...string) {
	n.t.Helper()
	var got []string
	for _, i := range n.watch.Open() {
		if i.Subject.Group != "" {
			got = append(got, i.Subject.Group+" "+string(i.Kind))
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		n.t.Errorf("notices %q, want %q", got, want)
	}
}

// No sample sees one of these consumers running, and each has another client id.
func TestCrashLoopIsNamed(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	n.readOneOrder("committed").Close()
	for run := range 7 {
		for _, group := range []string{"committed", "new", "assigning"} {
			options := []kgo.Opt{kgo.ClientID(fmt.Sprint(group, "-run", run)), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(10 * time.Millisecond)}
			if group != "assigning" {
				options = append(options, kgo.ConsumerGroup(group), kgo.DisableAutoCommit())
			}
			c := n.client(options...)
			if group == "assigning" {
				req := &kmsg.OffsetFetchRequest{Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}
				if _, err := req.RequestWith(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
			c.PollRecords(t.Context(), 1)
			c.Close()
		}
		n.pass(10 * time.Second)
	}
	n.wantGroupNotices("committed stuck", "assigning stuck", "new stuck")
	if got := n.noticeSeries(); got != "stuck group:assigning, stuck group:committed, stuck group:new" {
		t.Errorf("the series that alert are %s", got)
	}
	for group, offset := range map[string]int{"committed": 1, "new": 0, "assigning": 0} {
		n.command(0, "cluster status -o json", fmt.Sprintf(`Client \"%s-run6\" at 127.0.0.1 keeps returning to offset %d`, group, offset))
	}
}

func TestSinkIsNotStuck(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	sink := n.readOneOrder("archiver")
	sink.PollFetches(t.Context())
	for end := 3; end <= 7; end++ {
		n.wantNoGroupNotice()
		n.command(0, "produce orders x")
		n.await("the fetch", func() bool {
			return strings.Contains(n.command(0, "group describe archiver"), fmt.Sprint("fetched up to ", end))
		})
		// The poll sends the next fetch. The broker notices progress by the millisecond in which a fetch has arrived, and the minutes below
		// take no real time. Two fetches in the same millisecond would thus look like one.
		time.Sleep(2 * time.Millisecond)
		sink.PollFetches(t.Context())
		n.pass(250 * time.Second)
	}
	n.wantNoGroupNotice()
	n.command(0, "group describe archiver", "User:ANONYMOUS  orders")
}

func TestWorkerThatRenewsItsLockIsNotStuck(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	n.command(0, "group reset-offsets video --share -t orders --to-earliest --execute", "orders")
	worker := n.client(kgo.ShareGroup("video"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(50*time.Millisecond))
	job := worker.PollFetches(t.Context()).Records()[0]
	for range 3 {
		job.Ack(kgo.AckRenew)
		if err := worker.FlushAcks(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.pass(4 * time.Minute)
		n.wantNoGroupNotice()
		n.command(0, "group describe video", "2 acquired, 0 delayed")
	}
}

func TestSkippedRecordsAreReported(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	n.readOneOrder("weekly").Close()
	n.command(0, "group reset-offsets queue --share -t orders --to-earliest --execute", "orders")
	n.command(0, "produce orders a b c d")
	n.deleteOrdersBefore(4)
	n.command(0, "group describe weekly", "3 records deleted unread")
	n.readOneOrder("weekly", kgo.ConsumeResetOffset(kgo.NewOffset().At(5)))
	later := func() { n.ahead += 10 * time.Second }
	n.advice(incident.KindSkipped, later).run("topic offsets", 0, "orders")
	n.says(`group "weekly" has not read 4 records of orders. At its last skip in orders-0, its offset 1 was deleted, and it went on at offset 5`)
	n.client(kgo.ShareGroup("queue"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(50*time.Millisecond)).PollFetches(t.Context())
	n.says(`group "queue" has not read 4 records`, later)
}

func (n *watched) deleteOrdersBefore(offset int64) {
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, offset, -1)
	if _, err := kadm.NewClient(n.client()).DeleteRecords(n.t.Context(), offsets); err != nil {
		n.t.Fatal(err)
	}
}

// The consumers start between two samples. As Sarama and kafka-go do, "checks" looks up the log start offset, and never fetches below it.
func TestSkipIsNamedForAnyClientAndForItsGroupOnly(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	n.command(0, "produce orders a b c d e f")
	for group, offset := range map[string]int{"checks": 1, "late": 1, "billing": 6, "purges": 1} {
		n.command(0, fmt.Sprint("group reset-offsets ", group, " -t orders --execute --to-offset ", offset))
	}
	n.readOneOrder("purges")
	n.deleteOrdersBefore(4)
	checksFirst := kgo.AdjustFetchOffsetsFn(func(_ context.Context, at map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
		at["orders"][0] = kgo.NewOffset().AtStart()
		return at, nil
	})
	for group, options := range map[string][]kgo.Opt{"checks": {checksFirst, kgo.ClientID("other")}, "late": nil, "billing": nil} {
		c := n.client(append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
		if err := c.CommitRecords(t.Context(), c.PollFetches(t.Context()).Records()...); err != nil {
			t.Fatal(err)
		}
	}
	n.pass(20 * time.Second)
	n.wantGroupNotices("checks skipped", "late skipped")
}

func TestGroupThatLosesItsConsumersIsNamed(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	producer := n.client(kgo.DefaultProduceTopic("orders"))
	// pass produces a record in each sample, which the consumers read and commit.
	pass := func(d time.Duration, consumers ...*kgo.Client) {
		for range d / (20 * time.Second) {
			if err := producer.ProduceSync(t.Context(), kgo.StringRecord("order")).FirstErr(); err != nil {
				t.Fatal(err)
			}
			for _, c := range consumers {
				if err := c.CommitRecords(t.Context(), c.PollFetches(t.Context()).Records()...); err != nil {
					t.Fatal(err)
				}
			}
			n.pass(20 * time.Second)
		}
	}
	// A crash closes all connections at once. If one of them stayed open, the member would look blocked instead of dead.
	alive, crash := context.WithCancel(t.Context())
	defer crash()
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(alive, network, address)
		if err == nil {
			context.AfterFunc(alive, func() { conn.Close() })
		}
		return conn, err
	}
	service, job := n.readOneOrder("billing", kgo.Dialer(dial)), n.readOneOrder("report")
	pass(11*time.Minute, service, job)
	job.Close()
	crash()
	testkit.Eventually(t, "the end of the session", func() bool {
		n.clock.Advance(time.Minute, func() {})
		return strings.Contains(n.command(0, "group describe billing"), "0 members")
	})
	pass(4 * time.Minute)
	n.wantNoGroupNotice()
	pass(2 * time.Minute)
	n.wantGroupNotices("billing empty")
	n.says(`WARN A group has lost its consumers: group "billing" read steadily, .* orders-0 has \d+ records left. Client "billing-1"`)
	a := n.advice(incident.KindEmpty, func() { n.ahead += 10 * time.Second })
	a.run("group describe", 0, "orders")
	a.run("group delete", 0)
	a.awaitEnd()
}

func TestOffsetBeyondTheEndIsShown(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 3, -1)
	if err := kadm.NewClient(n.client()).CommitAllOffsets(t.Context(), "ahead", offsets); err != nil {
		t.Fatal(err)
	}
	n.command(0, "group describe ahead", "committed 1 beyond the end")
	tool := advice{t: t, server: func() *node.Node { return n.server }}
	tool.execute("kafka-consumer-groups.sh --describe --group ahead --bootstrap-server "+n.address(), 0, []string{" -1 "})
}

func TestFullWindowIsReported(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	n.command(0, "config set group jobs share.auto.offset.reset=earliest barnabas.share.retry.backoff.ms=600000")
	n.command(0, "produce orders"+strings.Repeat(" x", 1998))
	worker := n.client(kgo.ShareGroup("jobs"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(50*time.Millisecond))
	for failed := 0; failed < 2000; {
		for _, job := range worker.PollFetches(t.Context()).Records() {
			job.Ack(kgo.AckRelease)
			failed++
		}
	}
	if err := worker.FlushAcks(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.pass(10 * time.Minute)
	n.wantNoGroupNotice()
	n.command(0, "produce orders good")
	n.pass(time.Minute)
	n.command(0, "group describe jobs", "0 acquired, 2000 delayed; share.partition.max.record.locks is reached")
	n.advice(incident.KindWindow).run("config set group", 0)
}

func TestActivityOfAGroupNeedsPermissions(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	c := n.readOneOrder("billing")
	want := func(count int) {
		t.Helper()
		got, err := adminapi.DescribeGroupActivity.Call(t.Context(), c, adminapi.Group{ID: "billing"})
		if err != nil || len(got.Principals) != count || len(got.Partitions) != count {
			t.Errorf("%+v, %v; want %d of each", got, err, count)
		}
	}
	want(1)
	n.command(0, "acl create --allow-principal User:other --operation Describe --topic orders --cluster --execute")
	want(0)
}
