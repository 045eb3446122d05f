//go:build long

// Package znodes has two brokers of Apache Kafka and two Barnabas brokers go through the same life, each pair with a
// ZooKeeper of its own, and compares what they leave there: paths, kinds of znodes and their texts.
//
// Texts are compared without what is different in every run: times, ports, ids that were drawn, and salts.
package znodes

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

func TestZnodesMatchApache(t *testing.T) {
	dir := workdir.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	apache, err := treeOf(ctx, peers.Apache39OverZK, filepath.Join(dir, "apache"))
	if err != nil {
		t.Fatal(err)
	}
	ours, err := treeOf(ctx, peers.Barnabas, filepath.Join(dir, "barnabas"))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d znodes of Apache Kafka, %d of Barnabas", len(apache), len(ours))
	all := maps.Clone(apache)
	maps.Copy(all, ours)
	for _, path := range slices.Sorted(maps.Keys(all)) {
		t.Run(strings.TrimPrefix(path, "/"), func(t *testing.T) {
			want, inApache := apache[path]
			got, inOurs := ours[path]
			t.Logf("Apache Kafka (exists: %t): %s", inApache, want)
			t.Logf("Barnabas (exists: %t): %s", inOurs, got)
			if inApache == inOurs && got == want {
				return
			}
			reason := explanation(path)
			if reason == "" {
				t.Fatal("the znodes differ without an explanation")
			}
			t.Log("explained:", reason)
		})
	}
}

// treeOf starts two brokers, has them live, and returns what is in their ZooKeeper.
func treeOf(ctx context.Context, kind peers.Kind, dir string) (map[string]string, error) {
	c, err := cluster.New(cluster.Options{
		Dir: dir, Brokers: 2, Kinds: []peers.Kind{kind}, ZooKeeper: true,
		JVM: []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"},
		Config: map[string]string{
			"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS;User:adminplain",
			"auto.leader.rebalance.enable": "false", "delegation.token.secret.key": "secret of both brokers", "offsets.topic.replication.factor": "2",
		},
		Configure: func(_ *cluster.Node, o *peers.BrokerOptions) error {
			o.SASLPort = peers.AnyPort
			return nil
		},
	})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := c.StartInOrder(); err != nil {
		return nil, err
	}
	if err := live(ctx, c.Nodes()); err != nil {
		return nil, fmt.Errorf("the life of %s: %w", kind, err)
	}
	return readTree(c.ZooKeeperAddress())
}
