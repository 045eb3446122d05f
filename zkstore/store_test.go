//go:build peers

package zkstore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/fipstest"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

var server *peers.ZooKeeper // one for all tests; each has a chroot of its own

func TestMain(m *testing.M) {
	code := func() int {
		if fipstest.IsChild() {
			return m.Run() // its test needs no server
		}
		dir, err := os.MkdirTemp("", "zkstore")
		if err != nil {
			panic(err)
		}
		defer os.RemoveAll(dir)
		cache, err := peers.OpenCache(io.Discard)
		if err != nil {
			panic(err)
		}
		logins := `Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="secret" user_other="secret"; };`
		if err := os.WriteFile(dir+"/jaas", []byte(logins), 0o600); err != nil {
			panic(err)
		}
		sasl := map[string]string{"authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
		sasl["maxClientCnxns"] = "0" // the parallel tests together can have more than 60 connections from this one address
		if server, err = cache.StartZooKeeperWith(dir, sasl, "-Djava.security.auth.login.config="+dir+"/jaas"); err != nil {
			panic(err)
		}
		defer server.Close()
		return m.Run()
	}()
	os.Exit(code)
}

var chroots atomic.Int32

func newConnect(t *testing.T) string {
	t.Helper()
	tools.Need(t, "java", "mvn")
	return fmt.Sprintf("%s/cluster-%d", server.Addr, chroots.Add(1))
}

func open(t *testing.T, options zkstore.Options) *zkstore.Store {
	t.Helper()
	s, err := zkstore.Open(context.Background(), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestStoreKeepsItsContract(t *testing.T) {
	metadatatest.RunOnZooKeeper(t, func(t *testing.T, o metadatatest.Options) metadata.Store {
		return open(t, zkstore.Options{Connect: newConnect(t), NodeID: o.NodeID, Controller: controller.Options{
			DefaultPartitions: o.DefaultPartitions, DefaultReplicationFactor: o.DefaultReplicationFactor, Schema: o.Schema, Features: o.Features}})
	})
}

// waitForImage waits until the store's image satisfies f.
func waitForImage(t *testing.T, s *zkstore.Store, what string, f func(*metadata.Image) bool) {
	t.Helper()
	testkit.Eventually(t, what, func() bool { return f(s.Image()) })
}

func register(t *testing.T, s *zkstore.Store) metadata.BrokerRegistration {
	t.Helper()
	r := metadata.BrokerRegistration{ID: 1, Incarnation: protocol.NewUUID(), PreviousEpoch: -1,
		Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "localhost", Port: 9092}}}
	if _, err := s.RegisterBroker(context.Background(), r); err != nil {
		t.Fatal(err)
	}
	return r
}

// fill makes one of each thing that ZooKeeper keeps.
func fill(t *testing.T, s *zkstore.Store) {
	t.Helper()
	ctx := context.Background()
	value := "1000"
	topics, err := s.CreateTopics(ctx, metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "orders", Partitions: 3, ReplicationFactor: 1,
		Configs: []metadata.ConfigEntry{{Name: "retention.ms", Value: &value}}}}})
	if err != nil || topics[0].Err != nil {
		t.Fatal(err, topics)
	}
	configs, err := s.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource}, Changes: []metadata.ConfigChange{{Name: "log.retention.ms", Value: &value}}}}})
	if err != nil || configs[0].Err != nil {
		t.Fatal(err, configs)
	}
	user, client := "al/ice", "app 1"
	quotas, err := s.AlterClientQuotas(ctx, []metadata.QuotaAlteration{
		{Entity: []metadata.QuotaComponent{{Type: "user", Name: &user}, {Type: "client-id", Name: &client}},
			Changes: []metadata.QuotaChange{{Key: "producer_byte_rate", Value: 5000}}},
		{Entity: []metadata.QuotaComponent{{Type: "user"}}, Changes: []metadata.QuotaChange{{Key: "request_percentage", Value: 12.5}}},
	}, false)
	if err != nil || quotas[0].Err != nil || quotas[1].Err != nil {
		t.Fatal(err, quotas)
	}
	users, err := s.AlterUserScramCredentials(ctx, nil,
		[]metadata.ScramUpsertion{{User: user, Mechanism: metadata.ScramSHA256, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 32)}})
	if err != nil || users[0].Err != nil {
		t.Fatal(err, users)
	}
	for _, pattern := range []acl.PatternType{acl.Literal, acl.Prefixed} {
		var acls []metadata.ACL
		for operation := acl.All; operation <= acl.TwoPhaseCommit; operation++ {
			acls = append(acls, metadata.ACL{ResourceType: acl.TransactionalIDResource, ResourceName: "orders", PatternType: pattern,
				Principal: "User:bob", Host: "*", Operation: operation, Permission: acl.Allow})
		}
		if errs, err := s.CreateACLs(ctx, acls); err != nil || errors.Join(errs...) != nil {
			t.Fatal(err, errs)
		}
	}
	if err := s.CreateDelegationToken(ctx, metadata.DelegationToken{ID: "token", Owner: "User:alice", Requester: "User:alice", Renewers: []string{"User:b b"},
		IssueTimestampMs: 1, ExpiryTimestampMs: 2, MaxTimestampMs: 3}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.AllocateProducerIDs(ctx, 1, s.Image().Broker(1).Epoch); err != nil {
		t.Fatal(err)
	}
}

func TestReopenedStoreHasTheSameMetadata(t *testing.T) {
	connect := newConnect(t)
	s := open(t, zkstore.Options{Connect: connect, NodeID: 1})
	register(t, s)
	fill(t, s)
	before := s.Image()
	s.Close()
	s = open(t, zkstore.Options{Connect: connect, NodeID: 1})
	d := metadata.Diff(before, s.Image())
	if len(d.TopicsCreated)+len(d.TopicsDeleted)+len(d.Partitions)+len(d.Quotas)+len(d.ScramCredentials)+
		len(d.ACLsAdded)+len(d.ACLsRemoved)+len(d.DelegationTokens) > 0 {
		t.Errorf("after a restart there differ: %+v", d)
	}
	for _, r := range []metadata.ConfigResource{{Type: metadata.TopicResource, Name: "orders"}, {Type: metadata.BrokerResource}} {
		if was, is := before.Config(r.Type, r.Name), s.Image().Config(r.Type, r.Name); len(was) != 1 || !maps.Equal(was, is) {
			t.Errorf("%v had %v, and has %v after a restart", r, was, is)
		}
	}
	if before.ClusterID() != s.Image().ClusterID() || before.NextProducerID() != s.Image().NextProducerID() ||
		s.Image().ControllerEpoch() != before.ControllerEpoch()+1 {
		t.Errorf("cluster id %q and %q, producer ids from %d and %d, controller epochs %d and %d", before.ClusterID(), s.Image().ClusterID(),
			before.NextProducerID(), s.Image().NextProducerID(), before.ControllerEpoch(), s.Image().ControllerEpoch())
	}
}

func TestExpiredSessionIsReplaced(t *testing.T) {
	s := open(t, zkstore.Options{Connect: newConnect(t), NodeID: 1})
	register(t, s)
	fill(t, s)
	epoch := s.Image().ControllerEpoch()
	s.EndSession()
	waitForImage(t, s, "a new controller epoch", func(m *metadata.Image) bool { return m.ControllerEpoch() == epoch+1 })
	if out, err := s.CreateTopics(context.Background(),
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "later", Partitions: 1, ReplicationFactor: 1}}}); err != nil || out[0].Err != nil {
		t.Error(err, out)
	}
}

// Kafka's tools of 2.x write topics to ZooKeeper themselves: an assignment without an id and without leaders.
func TestTopicOfAnotherProgramGetsLeaders(t *testing.T) {
	connect := newConnect(t)
	s := open(t, zkstore.Options{Connect: connect, NodeID: 1})
	register(t, s)
	servers, chroot, _ := strings.Cut(connect, "/")
	other, _, err := zk.Connect([]string{servers}, 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	write := func(path, data string) {
		t.Helper()
		if _, err := other.Create("/"+chroot+path, []byte(data), 0, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
	}
	write("/config/topics/old", `{"version":1,"config":{"cleanup.policy":"compact"}}`)
	write("/brokers/topics/old", `{"version":1,"partitions":{"1":[1],"0":[1]}}`)
	waitForImage(t, s, "a leader", func(m *metadata.Image) bool {
		p := m.Topic("old").Partition(1)
		return p != nil && p.Leader == 1 && p.LeaderEpoch == 0 && m.Config(metadata.TopicResource, "old")["cleanup.policy"] == "compact"
	})
	write("/admin/delete_topics/old", "")
	waitForImage(t, s, "the deletion", func(m *metadata.Image) bool { return m.Topic("old") == nil })
	waitForImage(t, s, "the end of the mark", func(*metadata.Image) bool {
		there, _, err := other.Exists("/" + chroot + "/admin/delete_topics/old")
		return err == nil && !there
	})
}

// A slash separates znodes, so an ACL on a name with a slash would not be found again. Apache Kafka rejects it too.
func TestACLsWithASlashAreRejected(t *testing.T) {
	s := open(t, zkstore.Options{Connect: newConnect(t), NodeID: 1})
	register(t, s)
	deny := metadata.ACL{ResourceType: 3, ResourceName: "team/app", PatternType: 3, Principal: "User:bob", Host: "*", Operation: 3, Permission: 2}
	other := deny
	other.ResourceName = "team"
	errs, err := s.CreateACLs(t.Context(), []metadata.ACL{deny, other})
	if err != nil || !errors.Is(errs[0], protocol.ErrInvalidRequest) || errs[1] != nil {
		t.Error(err, errs)
	}
	for a := range s.Image().ACLs() {
		if a.ResourceName != "team" {
			t.Errorf("there is an ACL of %q", a.ResourceName)
		}
	}
}

// An operator deletes /controller, and another broker wins the election before the old controller has noticed.
func TestReplacedControllerDoesNotDeleteItsSuccessor(t *testing.T) {
	connect := newConnect(t)
	s := open(t, zkstore.Options{Connect: connect, NodeID: 1})
	register(t, s)
	servers, chroot, _ := strings.Cut(connect, "/")
	other, _, err := zk.Connect([]string{servers}, 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	defer s.HoldChanges()()
	path := "/" + chroot + "/controller"
	_, err = other.Multi(&zk.DeleteRequest{Path: path, Version: -1},
		&zk.CreateRequest{Path: path, Data: []byte(`{"version":1,"brokerid":2,"timestamp":"1"}`), Acl: zk.WorldACL(zk.PermAll), Flags: zk.FlagEphemeral},
		&zk.SetDataRequest{Path: path + "_epoch", Data: []byte("9"), Version: -1})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Resign(); err != nil {
		t.Fatal(err)
	}
	if there, _, err := other.Exists(path); !there || err != nil {
		t.Errorf("the znode of the new controller is gone: %v", err)
	}
}

func TestControllerThatResignsIsElectedAgain(t *testing.T) {
	s := open(t, zkstore.Options{Connect: newConnect(t), NodeID: 1})
	register(t, s)
	epoch := s.Image().ControllerEpoch()
	resume := s.HoldChanges()
	err := s.Resign()
	resume()
	if err != nil {
		t.Fatal(err)
	}
	waitForImage(t, s, "a new controller epoch", func(m *metadata.Image) bool { return m.ControllerEpoch() > epoch })
}
