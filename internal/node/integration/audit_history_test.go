package integration

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestAuditSearchAgreesWithARandomHistory(t *testing.T) {
	t.Parallel()
	checkRandomAuditHistory(t, "")
}

// auditStep is one thing that a client has done.
type auditStep struct {
	began      time.Time
	user, what string // what is read, fail or grant; it is empty for other steps
	session    int    // of a read: reads with the same number have used the same client
}

// auditHistory has the topic pay on node 2, with a follower on node 1. Node 3 has only logins.
type auditHistory struct {
	*loginCluster
	users    []string
	readers  map[string]*kgo.Client
	sessions map[string]int
	steps    []auditStep
}

func checkRandomAuditHistory(t *testing.T, zooKeeper string) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random, key := rand.New(rand.NewPCG(seed, 0)), filepath.Join(t.TempDir(), "audit.key")
	orPanic(keys.CreateFile(key))
	h := &auditHistory{loginCluster: startLoginCluster(t, 3, zooKeeper, "barnabas.audit.key.file="+key),
		users: []string{"anna", "bert", "carl"}, readers: map[string]*kgo.Client{}, sessions: map[string]int{}}
	admin := orPanic(kgo.NewClient(kgo.SeedBrokers(h.addresses[0]), kgo.SASL(plain.Auth{User: "admin", Pass: "admin"}.AsMechanism())))
	created := orPanic((&kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "pay",
		NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2, 1}}},
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "barnabas.audit.access", Value: new("true")}}}}}).RequestWith(t.Context(), admin))
	admin.Close()
	if created.Topics[0].ErrorCode != 0 {
		t.Fatal(created)
	}
	h.want(0, "acl create --allow-principal User:* --operation Read --topic pay")
	for _, user := range h.users {
		h.createUser(user)
	}
	const steps = 30
	restarts := []int{random.IntN(steps), random.IntN(steps)}
	for i := range steps {
		h.step(random, slices.Contains(restarts, i))
	}
	h.steps = append(h.steps, auditStep{began: time.Now()})
	for range 6 {
		from := random.IntN(steps)
		h.checkPeriod(from, from+1+random.IntN(steps-from))
	}

	began := "--since " + h.steps[0].began.Format(time.RFC3339Nano)
	h.want(0, "cluster drain 3 --execute --wait 1m")
	h.stop(3)
	h.await("not searched: node 3", "audit search "+began)
	h.want(0, "cluster remove 3 --wait 1m", "the audit log of node 3 is only on its disk")
	h.want(1, "cluster remove 3 --execute --wait 1m", "--leave-audit-log", "!unregistered")
	h.want(0, "cluster remove 3 --execute --wait 1m --leave-audit-log", "the audit log of node 3 is only on its disk")
	h.want(4, "audit search "+began, "not searched: node 3 from .* until .*: it has left the cluster", "!not searched: node [12]")
	h.want(0, "audit search --since "+time.Now().Add(time.Second).Format(time.RFC3339Nano))
	h.want(0, "audit verify --node 3 --key-file "+key+" "+filepath.Join(h.dirs[2], audit.DefaultName), "are intact")
}

func (h *auditHistory) step(random *rand.Rand, isRestart bool) {
	s := auditStep{began: time.Now(), user: h.users[random.IntN(len(h.users))]}
	switch choice := random.IntN(10); {
	case isRestart:
		id := 2 + random.IntN(2)
		h.stop(id)
		h.start(id)
		h.await(`(?m)^ *3 `, "cluster brokers")
	case choice < 5:
		if h.readers[s.user] == nil {
			h.readers[s.user], h.sessions[s.user] = h.connect(1, s.user, s.user), len(h.steps)
		}
		s.what, s.session = "read", h.sessions[s.user]
		h.read(h.readers[s.user])
	case choice < 7 && h.readers[s.user] != nil:
		h.readers[s.user].Close()
		delete(h.readers, s.user)
	case choice < 9:
		s.what = "fail"
		client := h.connect(1+random.IntN(3), s.user, "wrong")
		if client.Ping(h.t.Context()) == nil {
			h.t.Fatal("a wrong password works")
		}
		client.Close()
	default:
		s.what = "grant"
		h.want(0, fmt.Sprintf("acl create --allow-principal User:%s --allow-host 10.0.0.%d --operation Write --topic pa --resource-pattern-type prefixed",
			s.user, len(h.steps)))
	}
	h.steps = append(h.steps, s)
}

// read fetches from the leader, which a restart may have changed.
func (h *auditHistory) read(client *kgo.Client) {
	testkit.Eventually(h.t, "a fetch", func() error {
		topic := h.nodes[0].Store().Image().Topic("pay")
		partition, req := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchRequest()
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "pay", TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		resp, err := req.RequestWith(h.t.Context(), client.Broker(int(topic.Partitions[0].Leader)))
		if err == nil && (len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].ErrorCode != 0) {
			return fmt.Errorf("%+v", resp)
		}
		return err
	})
}

// checkPeriod compares the searches for the steps from up to, but not including, to.
func (h *auditHistory) checkPeriod(from, to int) {
	search := func(flags string) (entries []audit.Event) {
		command := fmt.Sprintf("audit search -o json --since %s --until %s %s",
			h.steps[from].began.Format(time.RFC3339Nano), h.steps[to].began.Format(time.RFC3339Nano), flags)
		code, out, errs := h.runAs("admin", "", command)
		for line := range strings.Lines(out) {
			entries = append(entries, audit.Event{})
			if err := json.Unmarshal([]byte(line), &entries[len(entries)-1]); err != nil {
				h.t.Fatal(err)
			}
		}
		if code != 0 || !slices.IsSortedFunc(entries, func(a, b audit.Event) int { return a.Time.Compare(b.Time) }) {
			h.t.Fatalf("%s: exit code %d\n%s%s", command, code, out, errs)
		}
		return entries
	}
	readers, failures, grants := search("--topic pay --summary"), search("--outcome failed --kind authentication"), search("--topic pay --api CreateAcls")
	if slices.ContainsFunc(readers, func(e audit.Event) bool { return e.Operation != "Read" }) {
		h.t.Errorf("the summary has replication: %+v", readers)
	}
	for _, user := range h.users {
		// A connection's reads, and the failures of a burst, are known only by their first and last time.
		check := func(what string, isFound bool) {
			did := func(s auditStep) bool { return s.user == user && s.what == what }
			isCertain := slices.ContainsFunc(h.steps[from:to], did)
			isPossible := isCertain || (what != "grant" && slices.ContainsFunc(h.steps[:from], func(before auditStep) bool {
				return did(before) && slices.ContainsFunc(h.steps[to:], func(after auditStep) bool { return did(after) && after.session == before.session })
			}))
			if (isCertain && !isFound) || (isFound && !isPossible) {
				h.t.Errorf("steps %d to %d: %s of %s is found: %t\n%+v", from, to, what, user, isFound, h.steps)
			}
		}
		check("read", slices.ContainsFunc(readers, func(e audit.Event) bool { return e.Principal == "User:"+user }))
		check("fail", slices.ContainsFunc(failures, func(e audit.Event) bool { return e.Tried == "User:"+user }))
		check("grant", slices.ContainsFunc(grants, func(e audit.Event) bool { return strings.Contains(e.Changes[0].What, user) }))
	}
}
