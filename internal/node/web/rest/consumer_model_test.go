package rest_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

var modelSeed = flag.Uint64("model.seed", 0, "the seed of the model test of consumers; 0 for a random one")

const modelPartitions = 4

// driver makes a member of a group execute a command, and returns the numbers in its response:
//
//	open AUTOCOMMIT EARLIEST, close, subscribe, assign PARTITION...
//	assignment                                   its partitions
//	poll COUNT                                   partition and offset of each of up to COUNT records
//	offset|time|beginning|end PARTITION VALUE    a seek
//	commit [PARTITION OFFSET]
type driver func(member, command string, args ...int64) []int64

func restDriver(c caller, topic string) driver {
	return func(member, command string, args ...int64) (response []int64) {
		c.t.Helper()
		instance := "/consumers/" + topic + "/instances/" + member
		post := func(path, format string, values ...any) {
			c.t.Helper()
			c.do("POST", instance+path, jsonV2, fmt.Sprintf(format, values...), 204, "")
		}
		named := func(p int64) string { return fmt.Sprintf(`"topic":%q,"partition":%d`, topic, p) }
		var got struct {
			Partitions []struct{ Partition, Offset int64 }
		}
		switch command {
		case "open":
			c.newInstance(topic,
				fmt.Sprintf(`{"name":%q,"auto.commit.enable":%t,"auto.offset.reset":%q}`, member, args[0] == 1, []string{"latest", "earliest"}[args[1]]))
		case "close":
			c.do("DELETE", instance, jsonV2, "", 204, "")
		case "subscribe":
			post("/subscription", `{"topics":[%q]}`, topic)
		case "assign":
			var list []string
			for _, p := range args {
				list = append(list, "{"+named(p)+"}")
			}
			post("/assignments", `{"partitions":[%s]}`, strings.Join(list, ","))
		case "assignment":
			json.Unmarshal([]byte(c.do("GET", instance+"/assignments", jsonV2, "", 200, "")), &got)
			for _, p := range got.Partitions {
				response = append(response, p.Partition)
			}
		case "poll":
			json.Unmarshal([]byte(c.do("GET", fmt.Sprint(instance, "/records?max_bytes=", args[0]), binaryV2, "", 200, "")), &got.Partitions)
			for _, r := range got.Partitions {
				response = append(response, r.Partition, r.Offset)
			}
		case "offset":
			post("/positions", `{"offsets":[{%s,"offset":%d}]}`, named(args[0]), args[1])
		case "time":
			post("/positions", `{"timestamps":[{%s,"timestamp":%q}]}`, named(args[0]), time.UnixMilli(args[1]).Format(time.RFC3339Nano))
		case "beginning", "end":
			post("/positions/"+command, `{"partitions":[{%s}]}`, named(args[0]))
		case "commit":
			if len(args) == 0 {
				post("/offsets", "")
			} else {
				post("/offsets", `{"offsets":[{%s,"offset":%d}]}`, named(args[0]), args[1])
			}
		}
		return response
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// modelPartition is what Java's consumer does in one partition.
type modelPartition struct {
	end      int64  // the log starts at 0
	owner    string // "" for none
	position int64  // the owner's
	// committed has the offsets that may be the committed one, -1 for none. There are several only with automatic commits,
	// which a timer can make at any step.
	committed []int64
}

// groupModel takes random steps with the members of one group, and checks their records and commits after each.
type groupModel struct {
	t          *testing.T
	random     *rand.Rand
	client     *kgo.Client
	topic      string // also the name of the group
	drive      driver
	subscribes bool // otherwise there is one member, with an assignment
	autoCommit bool
	began      time.Time // the record at offset n has the time began + n seconds

	members    map[string]bool // true for a member with auto.offset.reset=earliest
	opened     int
	partitions [modelPartitions]modelPartition
}

func (m *groupModel) do(member, command string, args ...int64) []int64 {
	m.t.Helper()
	response := m.drive(member, command, args...)
	if command != "assignment" {
		m.t.Log(member, command, args, response)
	}
	return response
}

func (m *groupModel) produce(partition int64) {
	p := &m.partitions[partition]
	var records []*kgo.Record
	for range 1 + m.random.IntN(6) {
		records = append(records, &kgo.Record{Topic: m.topic, Partition: int32(partition),
			Value: []byte("v"), Timestamp: m.began.Add(time.Duration(p.end) * time.Second)})
		p.end++
	}
	check(m.t, m.client.ProduceSync(m.t.Context(), records...).FirstErr())
	m.t.Log("partition", partition, "ends at", p.end)
}

// handOver gives a partition to a member, or to none. A member that keeps a partition keeps its position.
func (m *groupModel) handOver(p *modelPartition, to string) {
	if p.owner == to {
		return
	}
	if p.owner != "" && m.autoCommit {
		p.committed = []int64{p.position}
	}
	p.owner = to
	switch {
	case p.committed[0] >= 0:
		p.position = p.committed[0]
	case m.members[to]:
		p.position = 0
	default:
		p.position = p.end
	}
}

// awaitBalance waits until the members have shared all partitions evenly. The assignor decides which member gets which.
func (m *groupModel) awaitBalance() {
	testkit.Eventually(m.t, "the members to share the partitions", func() bool {
		owners, sizes, total := map[int64]string{}, []int{}, 0
		for member := range m.members {
			own := m.do(member, "assignment")
			for _, p := range own {
				owners[p] = member
			}
			sizes, total = append(sizes, len(own)), total+len(own)
		}
		if len(sizes) == 0 || (len(owners) == modelPartitions && total == modelPartitions && slices.Max(sizes)-slices.Min(sizes) <= 1) {
			m.t.Log("owners", owners)
			for p := range m.partitions {
				m.handOver(&m.partitions[p], owners[int64(p)])
			}
			return true
		}
		return false
	}, testkit.Within(2*time.Minute), testkit.Every(20*time.Millisecond))
}

func (m *groupModel) assign(member string) {
	var chosen []int64
	for _, p := range m.random.Perm(modelPartitions)[:1+m.random.IntN(modelPartitions)] {
		chosen = append(chosen, int64(p))
	}
	m.do(member, "assign", chosen...)
	if got := m.do(member, "assignment"); len(got) != len(chosen) {
		m.t.Fatalf("the assignment is %v", got)
	}
	for p := range m.partitions {
		owner := ""
		if slices.Contains(chosen, int64(p)) {
			owner = member
		}
		m.handOver(&m.partitions[p], owner)
	}
}

func (m *groupModel) join() {
	m.opened++
	member, earliest, autoCommit := fmt.Sprint("m", m.opened), m.random.Int64N(2), int64(0)
	if m.autoCommit {
		autoCommit = 1
	}
	m.members[member] = earliest == 1
	m.do(member, "open", autoCommit, earliest)
	if !m.subscribes {
		m.assign(member)
		return
	}
	m.do(member, "subscribe")
	m.awaitBalance()
}

func (m *groupModel) leave(member string) {
	m.do(member, "close")
	delete(m.members, member)
	m.awaitBalance()
}

func (m *groupModel) poll(member string) {
	if !slices.ContainsFunc(m.partitions[:], func(p modelPartition) bool { return p.owner == member && p.position < p.end }) {
		return
	}
	count := 1 + m.random.Int64N(5)
	var records []int64
	testkit.Eventually(m.t, fmt.Sprintf("records for %s from %+v", member, m.partitions), func() bool {
		records = m.do(member, "poll", count)
		return len(records) > 0
	})
	for r := range slices.Chunk(records, 2) {
		p := &m.partitions[r[0]]
		if p.owner != member || p.position != r[1] {
			m.t.Fatalf("%s got offset %d of partition %d: %+v", member, r[1], r[0], *p)
		}
		p.position++
	}
}

func (m *groupModel) seek(partition int64) {
	p := &m.partitions[partition]
	command, to := []string{"offset", "offset", "time", "beginning", "end"}[m.random.IntN(5)], m.random.Int64N(p.end+1)
	value := to
	switch command {
	case "time":
		value = m.began.UnixMilli() + to*1000 - m.random.Int64N(1000)
	case "beginning":
		to = 0
	case "end":
		to = p.end
	}
	m.do(p.owner, command, partition, value)
	p.position = to
}

func (m *groupModel) commit(member string) {
	m.do(member, "commit")
	for i := range m.partitions {
		if p := &m.partitions[i]; p.owner == member {
			p.committed = []int64{p.position}
		}
	}
}

func (m *groupModel) step(n int) {
	members := slices.Sorted(maps.Keys(m.members))
	if len(members) == 0 {
		m.join()
		return
	}
	member, partition, dice := members[m.random.IntN(len(members))], m.random.Int64N(modelPartitions), m.random.IntN(20)
	switch p := &m.partitions[partition]; {
	case n%12 == 11 && m.subscribes && (len(members) == 1 || (len(members) == 2 && dice < 10)): // a rebalance takes seconds
		m.join()
	case n%12 == 11:
		m.leave(member)
	case dice < 3:
		m.produce(partition)
	case dice < 10:
		m.poll(member)
	case dice < 14 && p.owner != "":
		m.seek(partition)
	case dice == 14 && !m.autoCommit && p.end > 0:
		last := m.random.Int64N(p.end)
		m.do(member, "commit", partition, last)
		p.committed = []int64{last + 1}
	case dice == 15 && !m.autoCommit && !m.subscribes:
		m.assign(member)
	default:
		m.commit(member)
	}
}

func (m *groupModel) checkCommitted() {
	committed, err := kadm.NewClient(m.client).FetchOffsets(m.t.Context(), m.topic)
	check(m.t, err)
	for i := range m.partitions {
		p, got := &m.partitions[i], int64(-1)
		if m.autoCommit && p.owner != "" {
			p.committed = append(p.committed, p.position)
		}
		if o, ok := committed.Lookup(m.topic, int32(i)); ok {
			got = o.At
		}
		if !slices.Contains(p.committed, got) {
			m.t.Fatalf("offset %d is committed in partition %d: %+v", got, i, *p)
		}
	}
}

func runModel(t *testing.T, steps int, newDriver func(t *testing.T, b *brokertest.Broker, topic string) driver) {
	seed := cmp.Or(*modelSeed, rand.Uint64())
	t.Logf("-model.seed %d", seed)
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "group.initial.rebalance.delay.ms=0")
	for n, name := range []string{"assign", "subscribe", "assign-auto", "subscribe-auto"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
			check(t, err)
			defer client.Close()
			_, err = kadm.NewClient(client).CreateTopic(t.Context(), modelPartitions, 1, nil, name)
			check(t, err)
			m := &groupModel{t: t, random: rand.New(rand.NewPCG(seed, uint64(n))), client: client, topic: name, drive: newDriver(t, b, name),
				subscribes: n%2 == 1, autoCommit: n >= 2, began: time.Now().Add(-time.Hour), members: map[string]bool{}}
			for p := range m.partitions {
				m.partitions[p].committed = []int64{-1}
				m.produce(int64(p))
			}
			for step := range steps {
				m.step(step)
				m.checkCommitted()
			}
		})
	}
}

func TestConsumersCommitAsTheModelSays(t *testing.T) {
	t.Parallel() // it mostly waits for rebalances
	runRESTModel(t, 50)
}

func runRESTModel(t *testing.T, steps int) {
	runModel(t, steps, func(t *testing.T, b *brokertest.Broker, topic string) driver {
		return restDriver(caller{t: t, url: "http://" + b.Address("HTTP")}, topic)
	})
}
