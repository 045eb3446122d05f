//go:build peers

package zkstore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// ZooKeeper's opcodes.
const opGetACL, opSetACL = 6, 7

func loggedIn(connect, user string) zkstore.Options {
	return zkstore.Options{Connect: connect, NodeID: 1, SASL: zkstore.Digest(user, "secret"), SetACL: true}
}

// newOpenCluster returns a broker that has filled ZooKeeper without a login.
func newOpenCluster(t *testing.T) (s *zkstore.Store, connect string) {
	connect = newConnect(t)
	s = open(t, zkstore.Options{Connect: connect, NodeID: 1})
	register(t, s)
	fill(t, s)
	return s, connect
}

func survey(t *testing.T, connect string) *zkstore.ZnodeSurvey {
	t.Helper()
	found, err := zkstore.SurveyZnodes(t.Context(), loggedIn(connect, "kafka"))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func reportsOpenZnodes(err error) bool { return errors.As(err, new(*zkstore.OpenZnodesError)) }

func addPartitionedTopic(t *testing.T, s *zkstore.Store, name string, partitions int32) {
	t.Helper()
	results, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: partitions, ReplicationFactor: 1}}})
	if err != nil || results[0].Err != nil {
		t.Fatal(err, results)
	}
}

func TestProtectionLocksNoBrokerOut(t *testing.T) {
	s, connect := newOpenCluster(t)
	rejects := func(options zkstore.Options, reason string) {
		t.Helper()
		before := survey(t, connect).Open
		if _, err := zkstore.ProtectZnodes(t.Context(), options, zkstore.ProtectOptions{}); err == nil || !strings.Contains(err.Error(), reason) {
			t.Fatalf("%v, want %q", err, reason)
		}
		if !slices.Equal(before, survey(t, connect).Open) {
			t.Fatalf("%s, but ACLs have changed", reason)
		}
	}
	kafka := loggedIn(connect, "kafka")
	rejects(kafka, "broker 1 could be locked out")
	s.Close()
	rejects(kafka, "no broker runs")

	second := kafka
	second.NodeID = 2
	s = open(t, second)
	if _, err := s.RegisterBroker(t.Context(), metadata.BrokerRegistration{ID: 2, PreviousEpoch: -1,
		Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "localhost", Port: 9093}}}); err != nil {
		t.Fatal(err)
	}
	rejects(kafka, "broker 1 holds replicas")
	rejects(loggedIn(connect, "other"), `broker 2 would be locked out: ZooKeeper knows it as ["sasl:kafka"]`)
	rejects(zkstore.Options{Connect: connect}, "knows no identity")
	rejects(loggedIn(connect+"-mistyped", "kafka"), "no cluster")

	if _, err := zkstore.ProtectZnodes(t.Context(), kafka, zkstore.ProtectOptions{IgnoreOffline: true}); err != nil || s.CheckProtection() != nil {
		t.Fatal(err, s.CheckProtection())
	}
	if _, err := zkstore.Open(t.Context(), loggedIn(connect, "other")); !zkstore.IsPermissionDenied(err) {
		t.Errorf("a broker with another identity: %v", err)
	}
}

func TestInterruptedProtectionIsNoticedAndCompleted(t *testing.T) {
	s, connect := newOpenCluster(t)
	s.Close()
	s = open(t, loggedIn(connect, "kafka"))
	register(t, s)
	for _, limit := range []int32{1, 20, 30} {
		ctx, cancel := context.WithCancel(t.Context())
		var writes atomic.Int32
		relay := newRelay(t)
		relay.setFilter(func(r zkRequest, _ func()) bool {
			if r.op() == opSetACL && writes.Add(1) > limit {
				cancel()
				return false
			}
			return true
		})
		_, err := zkstore.ProtectZnodes(ctx, loggedIn(strings.Replace(connect, server.Addr, relay.listener.Addr().String(), 1), "kafka"), zkstore.ProtectOptions{})
		cancel()
		if err == nil || !reportsOpenZnodes(s.CheckProtection()) {
			t.Fatalf("after %d writes: %v, %v", limit, err, s.CheckProtection())
		}
		addPartitionedTopic(t, s, fmt.Sprint("after-", limit), 1)
	}
	for _, isRepeated := range []bool{false, true} {
		done, err := zkstore.ProtectZnodes(t.Context(), loggedIn(connect, "kafka"), zkstore.ProtectOptions{})
		if err != nil || (done.Changed == 0) != isRepeated || len(survey(t, connect).Open) > 0 || s.CheckProtection() != nil {
			t.Fatal(done, err, s.CheckProtection())
		}
	}
	addPartitionedTopic(t, s, "last", 1)
}

func TestEachOpenZnodeWithPermissionsIsFound(t *testing.T) {
	options := loggedIn(newConnect(t), "kafka")
	options.RequireProtection = true
	s := open(t, options)
	register(t, s)
	if _, err := s.CreateACLs(t.Context(), []metadata.ACL{allowRead("hidden", "alice")}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.AlterUserScramCredentials(t.Context(), nil, []metadata.ScramUpsertion{password("hidden", 1)}); err != nil {
		t.Fatal(err)
	}
	for path, permission := range map[string]int32{"/": zk.PermDelete, "/brokers/ids": zk.PermCreate, "/controller_epoch": zk.PermAdmin,
		"/kafka-acl/Topic/hidden": zk.PermWrite, "/config/users/hidden": zk.PermRead} {
		if err := s.SetACL(path, append(zk.AuthACL(zk.PermAll), zk.WorldACL(permission)...)); err != nil {
			t.Fatal(err)
		}
		if _, err := zkstore.Open(t.Context(), options); !reportsOpenZnodes(err) || strings.Contains(err.Error(), "hidden") {
			t.Fatalf("%s: %v", path, err)
		}
		done, err := zkstore.ProtectZnodes(t.Context(), options, zkstore.ProtectOptions{})
		if err != nil || done.Changed != 1 || !slices.Equal(done.Open, []string{path}) {
			t.Fatal(path, done, err)
		}
	}
}

func TestProtectionCheckDoesNotGrowWithPartitions(t *testing.T) {
	var reads atomic.Int32
	relay := newRelay(t)
	relay.setFilter(func(r zkRequest, _ func()) bool {
		if r.op() == opGetACL {
			reads.Add(1)
		}
		return true
	})
	s := open(t, loggedIn(strings.Replace(newConnect(t), server.Addr, relay.listener.Addr().String(), 1), "kafka"))
	register(t, s)
	addPartitionedTopic(t, s, "orders", 100)
	reads.Store(0)
	if err := s.CheckProtection(); err != nil || reads.Load() > 70 {
		t.Errorf("%d reads, %v", reads.Load(), err)
	}
}

func TestConnectErrorLastsAsLongAsTheOutage(t *testing.T) {
	relay := newRelay(t)
	s := open(t, loggedIn(strings.Replace(newConnect(t), server.Addr, relay.listener.Addr().String(), 1), "kafka"))
	relay.isDown.Store(true)
	relay.cut()
	testkit.Eventually(t, "an error", func() bool { return s.ConnectError() != nil })
	relay.isDown.Store(false)
	testkit.Eventually(t, "the end of the error", func() bool { return s.ConnectError() == nil })
}
