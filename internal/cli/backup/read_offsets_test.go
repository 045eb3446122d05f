package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// planners plan the transfer of all topics with their groups, in each of the two ways.
var planners = map[string]func(t *testing.T, source, target *Cluster) (*Plan, error){
	"backup": func(t *testing.T, source, target *Cluster) (*Plan, error) {
		return PlanRestore(t.Context(), target, save(t, source, "*"), RestoreOptions{})
	},
	"copy": func(t *testing.T, source, target *Cluster) (*Plan, error) {
		return PlanCopy(t.Context(), source, target, CopyOptions{Topics: []string{"*"}, Max: -1, Groups: true, Replicas: -1})
	},
}

func startSmall(t *testing.T, settings ...string) *brokertest.Broker {
	return brokertest.Start(t, append(settings, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")...)
}

func executePlan(t *testing.T, plan *Plan, err error) {
	t.Helper()
	must(t, err)
	_, err = plan.Execute(t.Context())
	must(t, err)
}

// An application books each payment in ledger. It books one more after ledger has been read, and before payments is.
func TestNoOffsetIsAheadOfTheResultsInAnotherTopic(t *testing.T) {
	t.Parallel()
	for name, planOf := range planners {
		t.Run(name, func(t *testing.T) {
			b, hook := startSmall(t), &afterResponse{key: kmsg.Fetch}
			source, app, target := connect(t, b, kgo.WithHooks(hook)), connect(t, b), connect(t, startSmall(t))
			topics := []brokertest.Topic{{Name: "ledger", Partitions: 1}, {Name: "payments", Partitions: 1}}
			for n := range maxSetTopics - 1 { // they fill the set of ledger
				topics = append(topics, brokertest.Topic{Name: fmt.Sprint("other-", n), Partitions: 1})
			}
			b.CreateTopics(topics...)
			book := func(count int64) error {
				err := app.Client.ProduceSync(t.Context(), &kgo.Record{Topic: "payments"}, &kgo.Record{Topic: "ledger"}).FirstErr()
				_, commitErr := app.commitOffsets(t.Context(), "payments", []Offset{{Group: "booking", Offset: count}})
				return errors.Join(err, commitErr)
			}
			must(t, book(1))
			hook.arm(func() {
				if err := book(2); err != nil {
					t.Error(err)
				}
			})
			plan, err := planOf(t, source, target)
			executePlan(t, plan, err)
			payments, booked, offsets := len(readAll(t, target, "payments")), len(readAll(t, target, "ledger")), offsetsOf(t, target, "payments")
			if payments != 2 || booked != 1 || !slices.Equal(offsets, []Offset{{Group: "booking", Offset: 1}}) {
				t.Errorf("%d payments, %d of them booked, and the offsets %+v", payments, booked, offsets)
			}
		})
	}
}

func TestOffsetsOfADeletedTopicDoNotApplyToItsNamesake(t *testing.T) {
	t.Parallel()
	b, hook := startSmall(t), &afterResponse{key: kmsg.OffsetFetch}
	source, app := connect(t, b, kgo.WithHooks(hook)), connect(t, b)
	create(t, app, "orders", 1, nil)
	_, err := app.commitOffsets(t.Context(), "orders", []Offset{{Group: "billing", Offset: 7}})
	must(t, err)
	hook.arm(func() {
		_, err := app.admin().DeleteTopic(t.Context(), "orders")
		if err = errors.Join(err, app.createTopic(t.Context(), &Topic{Name: "orders", Partitions: 1, Replicas: 1}, nil)); err != nil {
			t.Error(err)
		}
	})
	m, err := readManifest(save(t, source, "orders"), nil)
	must(t, err)
	isNamed := slices.ContainsFunc(m.Lacks, func(l Lack) bool { return strings.Contains(l.Why, "created again") })
	if !isNamed || !slices.Equal(m.Topics[0].Offsets, []Offset{{Group: "billing"}}) {
		t.Errorf("the offsets are %+v, and the lacks %+v", m.Topics[0].Offsets, m.Lacks)
	}
}

func TestFetchedOffsetsArePlacedSoThatNoRecordIsSkipped(t *testing.T) {
	const none, end = -1, 10
	for name, tt := range map[string]struct {
		kind             string
		committed, lag   int64
		end              int64
		err              error
		want             int64
		isGuess, isALack bool
	}{
		"a consumer":                    {committed: 4, lag: none, end: end, want: 4},
		"a consumer without an offset":  {committed: none, lag: none, end: end, want: none},
		"jobs wait":                     {kind: ops.ShareGroup, committed: 4, lag: 1, end: end, want: 4},
		"all jobs are finished":         {kind: ops.ShareGroup, committed: 4, lag: 0, end: end, want: end},
		"later jobs are finished too":   {kind: ops.ShareGroup, committed: 12, lag: 0, end: end, want: 12},
		"the end is not known":          {kind: ops.ShareGroup, committed: 4, lag: 0, end: none, want: 4},
		"the lag is not known":          {kind: ops.ShareGroup, committed: 4, lag: none, end: end, want: 4},
		"the start offset is not known": {kind: ops.ShareGroup, committed: none, lag: none, end: end, want: 0, isGuess: true},
		"there has been no job":         {kind: ops.ShareGroup, committed: none, lag: none, end: 0, want: 0},
		"the partition has an error":    {kind: ops.ShareGroup, committed: none, lag: none, err: kerr.UnknownServerError, want: none, isALack: true},
	} {
		topic, ends := &Topic{Name: "jobs"}, kadm.ListedOffsets{}
		if tt.end != none {
			ends["jobs"] = map[int32]kadm.ListedOffset{0: {Offset: tt.end}}
		}
		positions := []ops.Position{{TopicPartition: protocol.TopicPartition{Topic: "jobs"}, Committed: tt.committed, Lag: tt.lag, Err: tt.err},
			{TopicPartition: protocol.TopicPartition{Topic: "not-saved"}, Err: kerr.UnknownServerError}}
		lacks, guessed := placeOffsets([]*Topic{topic}, []*ops.GroupOffsets{{Group: &ops.Group{ID: "g", Type: tt.kind}, Positions: positions}}, ends)
		var want []Offset
		if tt.want != none {
			want = []Offset{{Group: "g", Offset: tt.want, IsShare: tt.kind == ops.ShareGroup}}
		}
		if !slices.Equal(topic.Offsets, want) || (len(guessed) > 0) != tt.isGuess || (len(lacks) > 0) != tt.isALack {
			t.Errorf("%s: the offsets are %+v, the guesses %v, and the lacks %v", name, topic.Offsets, guessed, lacks)
		}
	}
}

// startQueue returns a cluster in which the share group mailer has finished the first job of three in each of some topics.
func startQueue(t *testing.T, topics ...string) *Cluster {
	c := connect(t, startSmall(t))
	for _, topic := range topics {
		create(t, c, topic, 1, nil)
		must(t, c.Client.ProduceSync(t.Context(), &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic}).FirstErr())
		setQueue(t, c, topic, 1)
	}
	return c
}

func setQueue(t *testing.T, c *Cluster, topic string, offset int64) {
	t.Helper()
	_, err := c.commitOffsets(t.Context(), topic, []Offset{{Group: "mailer", Offset: offset, IsShare: true}})
	must(t, err)
}

func expectQueue(t *testing.T, c *Cluster, topic string, offset int64) {
	t.Helper()
	if got := offsetsOf(t, c, topic); !slices.Equal(got, []Offset{{Group: "mailer", Offset: offset, IsShare: true}}) {
		t.Errorf("the offsets in %s are %+v, not %d", topic, got, offset)
	}
}

func TestShareGroupResumesInEachOfItsTopics(t *testing.T) {
	t.Parallel()
	topics := strings.Fields("a b c d e f")
	source := startQueue(t, topics...)
	var deleted kadm.Offsets
	deleted.AddOffset("a", 0, 1, -1)
	_, err := source.admin().DeleteRecords(t.Context(), deleted)
	must(t, err)
	setQueue(t, source, "a", 2)
	for name, planOf := range planners {
		t.Run(name, func(t *testing.T) {
			target := connect(t, startSmall(t))
			plan, err := planOf(t, source, target)
			executePlan(t, plan, err)
			for _, topic := range topics {
				expectQueue(t, target, topic, 1)
			}
		})
	}
}

func TestShareGroupKeepsItsProgressInTheTarget(t *testing.T) {
	t.Parallel()
	source, target := startQueue(t, "jobs"), connect(t, startSmall(t))
	dir := save(t, source, "jobs")
	restore := func() {
		plan, err := PlanRestore(t.Context(), target, dir, RestoreOptions{})
		executePlan(t, plan, err)
	}
	restore()
	setQueue(t, target, "jobs", 2)
	restore()
	expectQueue(t, target, "jobs", 2)

	// One job of the target still waits, and the group must not be moved past it.
	plan, err := PlanCopy(t.Context(), source, target, CopyOptions{Topics: []string{"jobs"}, Max: -1, Groups: true, Append: true, Replicas: -1})
	executePlan(t, plan, err)
	expectQueue(t, target, "jobs", 2)
}

func TestTargetThatCannotTakeAShareGroup(t *testing.T) {
	t.Parallel()
	dir := save(t, startQueue(t, "jobs"), "jobs")
	target := connect(t, startSmall(t))
	create(t, target, "other", 1, nil)
	_, err := target.commitOffsets(t.Context(), "other", []Offset{{Group: "mailer"}})
	must(t, err)
	if _, err := PlanRestore(t.Context(), target, dir, RestoreOptions{}); err == nil || !strings.Contains(err.Error(), "a share group in only one") {
		t.Errorf("with a consumer group of that name, the plan ends with %v", err)
	}

	target = connect(t, startSmall(t, "as=3.9"))
	plan, err := PlanRestore(t.Context(), target, dir, RestoreOptions{})
	executePlan(t, plan, err)
	if n := len(readAll(t, target, "jobs")); n != 3 || len(plan.Lacks) != 1 || plan.Lacks[0].What != "the offsets of share group mailer" {
		t.Errorf("without share groups, the target has %d records, and the lacks are %+v", n, plan.Lacks)
	}
}

// A broker reports a share group whose state has no coordinator like one that has not begun.
func TestShareGroupWithoutItsStateIsALack(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=3",
		"share.coordinator.state.topic.num.partitions=1", "share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1")
	c := connect(t, brokers[0])
	plan, err := PlanRestore(t.Context(), c, save(t, startQueue(t, "jobs"), "jobs"), RestoreOptions{Replicas: 3})
	executePlan(t, plan, err)
	expectQueue(t, c, "jobs", 1)

	all, err := c.metadata(t.Context())
	must(t, err)
	leader := int(all.Topics[metadata.ShareStateTopic].Partitions[0].Leader)
	brokers[leader-1].Stop()
	c = connect(t, brokers[leader%3])
	testkit.Eventually(t, "the start offset is reported as lacking", func() bool {
		topic := &Topic{Name: "jobs"}
		lacks, _ := c.readOffsets(t.Context(), []*Topic{topic})
		return slices.Equal(topic.Offsets, []Offset{{Group: "mailer", IsShare: true}}) &&
			slices.ContainsFunc(lacks, func(l Lack) bool { return l.What == "start offsets of share group mailer in jobs" })
	})
}

// A broker before 4.1 cannot list the groups that have settings, so those that exist are asked.
func TestSettingsOfGroupsAreFoundWithoutTheirList(t *testing.T) {
	t.Parallel()
	c, want := connect(t, startSmall(t, "as=4.0")), map[string]map[string]string{"billing": {"consumer.session.timeout.ms": "50000"}}
	create(t, c, "orders", 1, nil)
	_, err := c.commitOffsets(t.Context(), "orders", []Offset{{Group: "billing"}, {Group: "plain"}})
	must(t, errors.Join(err, c.setGroupSettings(t.Context(), want, false)[0]))
	if got, lacks := c.allGroupSettings(t.Context()); !reflect.DeepEqual(got, want) || len(lacks) > 0 {
		t.Errorf("the settings are %v, and the lacks %+v", got, lacks)
	}
}

// Later programs must read this text.
func TestManifestOfVersion5IsRead(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, manifestName), []byte(`{"version": 5, "cluster": "c", "time": "2027-01-10T06:00:00Z",
		"settings": {}, "acls": null, "quotas": null, "users": null, "groupSettings": {"mailer": {"share.auto.offset.reset": "earliest"}},
		"topics": [{"name": "jobs", "partitions": 1, "replicas": 1, "settings": {}, "records": 0,
			"offsets": [{"group": "mailer", "partition": 0, "offset": 4, "share": true}]}]}`), 0o600))
	root, err := os.OpenRoot(dir)
	must(t, err)
	defer root.Close()
	m, err := readManifest(root, nil)
	must(t, err)
	if !reflect.DeepEqual(m.GroupSettings, map[string]map[string]string{"mailer": {"share.auto.offset.reset": "earliest"}}) ||
		!slices.Equal(m.Topics[0].Offsets, []Offset{{Group: "mailer", Offset: 4, IsShare: true}}) {
		t.Errorf("the manifest is %+v", m)
	}
}
