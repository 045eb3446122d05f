// Command znodes has two brokers of Apache Kafka and two Barnabas brokers go through the same life, each pair with a
// ZooKeeper of its own, and compares what they leave there: paths, kinds of znodes and their texts.
//
//	go run ./tests/compat/zookeeper/znodes
//	go run ./tests/compat/zookeeper/znodes -v     prints both trees too
//
// Texts are compared without what is different in every run: times, ports, ids that were drawn, and salts.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func main() {
	verbose := flag.Bool("v", false, "print both trees")
	flag.Parse()
	dir, err := os.MkdirTemp("", "barnabas-znodes-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	apache, err := treeOf(ctx, peers.Apache39OverZK, filepath.Join(dir, "apache"))
	var ours map[string]string
	if err == nil {
		ours, err = treeOf(ctx, peers.Barnabas, filepath.Join(dir, "barnabas"))
	}
	if err != nil {
		fmt.Printf("FAIL: %v\ndirectory %s\n0 passed, 1 failed\n", err, dir)
		os.Exit(1)
	}
	if *verbose {
		for _, path := range sorted(apache) {
			fmt.Printf("apache   %s  %s\n", path, apache[path])
		}
		for _, path := range sorted(ours) {
			fmt.Printf("barnabas %s  %s\n", path, ours[path])
		}
	}
	all := map[string]string{}
	for _, tree := range []map[string]string{apache, ours} {
		for path := range tree {
			all[path] = ""
		}
	}
	unexplained := 0
	for _, path := range sorted(all) {
		a, inApache := apache[path]
		b, inOurs := ours[path]
		if inApache == inOurs && a == b {
			continue
		}
		if !inApache {
			a = "(none)"
		}
		if !inOurs {
			b = "(none)"
		}
		reason := explanation(path)
		if reason == "" {
			unexplained++
			reason = "NOT EXPLAINED"
		}
		fmt.Printf("%s: %s\n  apache:   %s\n  barnabas: %s\n", path, reason, a, b)
	}
	fmt.Printf("%d znodes of Apache Kafka, %d of Barnabas, %d differences without an explanation\n", len(apache), len(ours), unexplained)
	if unexplained > 0 {
		fmt.Printf("directory %s\n0 passed, 1 failed\n", dir)
		os.Exit(1)
	}
	fmt.Println("1 passed, 0 failed")
	os.RemoveAll(dir)
}

// treeOf starts two brokers, has them live, and returns what is in their ZooKeeper.
func treeOf(ctx context.Context, kind peers.Kind, dir string) (map[string]string, error) {
	cache, err := peers.OpenCache(nil)
	if err != nil {
		return nil, err
	}
	zookeeper, err := cache.StartZooKeeper(dir)
	if err != nil {
		return nil, err
	}
	defer zookeeper.Close()
	var brokers []*peers.Broker
	defer func() {
		for _, b := range brokers {
			b.Close()
		}
	}()
	for id := 1; id <= 2; id++ {
		config := map[string]string{"zookeeper.connect": zookeeper.Addr, "zookeeper.connection.timeout.ms": "60000",
			"broker.id": fmt.Sprint(id), "node.id": fmt.Sprint(id),
			"auto.leader.rebalance.enable": "false", "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS;User:adminplain",
			"delegation.token.secret.key": "secret of both brokers", "offsets.topic.replication.factor": "2"}
		if !kind.IsApache() {
			config["barnabas.admin.listener"] = ""
		}
		b, err := cache.StartBroker(kind, peers.BrokerOptions{Dir: filepath.Join(dir, fmt.Sprint("broker-", id)), SASLPort: peers.AnyPort, Config: config,
			JVM: []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"}})
		if err != nil {
			return nil, err
		}
		brokers = append(brokers, b)
	}
	if err := live(ctx, brokers); err != nil {
		return nil, fmt.Errorf("the life of %s: %w", kind, err)
	}
	return readTree(zookeeper.Addr)
}

func sorted(tree map[string]string) []string {
	var paths []string
	for path := range tree {
		paths = append(paths, path)
	}
	slices.Sort(paths)
	return paths
}
