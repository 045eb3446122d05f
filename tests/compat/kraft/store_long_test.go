//go:build long

package kraft_test

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The store keeps the contract of metadata.Store under a real controller. internal/testkit/metadatatest names the exceptions.
func TestStoreKeepsItsContractUnderApache(t *testing.T) {
	tools.Need(t, "java", "mvn")
	cache, err := peers.OpenCache(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	ports, err := peers.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	const id = 100
	clusterID := "c3RvcmUtdW5kZXItdGVzdA"
	settings := peers.ControllerNode(id, ports[0], fmt.Sprintf("%d@127.0.0.1:%d", id, ports[0]))
	settings["num.partitions"], settings["broker.session.timeout.ms"], settings["auto.leader.rebalance.enable"] = "2", "600000", "false"
	settings["authorizer.class.name"], settings["super.users"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "User:ANONYMOUS"
	controller, err := cache.StartBroker(peers.Apache44, peers.BrokerOptions{Dir: t.TempDir(), Port: ports[0], Config: settings, ClusterID: clusterID,
		Unset: []string{"advertised.listeners"}, JVM: peers.ToolJVM})
	if err != nil {
		t.Fatal(err)
	}
	defer controller.Close()
	c, err := config.Load(config.Options{DefaultDataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	dialer, err := interbroker.NewDialer(c, "CONTROLLER", config.Plaintext, nil)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, address string) (kraftstore.Conn, error) {
		conn, err := dialer.Connect(ctx, address)
		if err != nil {
			return nil, err
		}
		return conn, nil
	}
	metadatatest.RunUnderApache(t, func(t *testing.T, o metadatatest.Options) metadata.Store {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		s, err := kraftstore.Open(ctx, kraftstore.Options{Dial: dial, Controllers: []string{controller.Addr}, Listener: "CONTROLLER", NodeID: o.NodeID,
			ClusterID: clusterID, DirectoryID: protocol.NewUUID(), StoppedEpoch: -1, Features: broker.SupportedFeatures(), Schema: o.Schema})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		if err := empty(ctx, s); err != nil {
			t.Fatal(err)
		}
		return s
	})
}

// empty removes what would disturb the next test. That is much faster than the start of a new controller.
func empty(ctx context.Context, s *kraftstore.Store) error {
	for _, name := range []string{"eligible.leader.replicas.version", "transaction.version"} {
		if s.Image().Feature(name) == 0 {
			continue
		}
		results, err := s.UpdateFeatures(ctx, []metadata.FeatureUpdate{{Name: name, Upgrade: metadata.FeatureSafeDowngrade}}, false)
		if err != nil || results[0].Err != nil {
			return fmt.Errorf("turn %s off: %v, %v", name, results, err)
		}
	}
	var topics []metadata.TopicRef
	for topic := range s.Image().Topics() {
		topics = append(topics, metadata.TopicRef{ID: topic.ID})
	}
	if _, err := s.DeleteTopics(ctx, topics); err != nil {
		return err
	}
	for _, b := range s.Image().Brokers() {
		if err := s.UnregisterBroker(ctx, b.ID); err != nil {
			return err
		}
	}
	return nil
}
