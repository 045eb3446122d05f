//go:build long

package kraft_test

import (
	"context"
	"fmt"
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
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// The store keeps the contract of metadata.Store under a real controller. internal/testkit/metadatatest names the exceptions.
func TestStoreKeepsItsContractUnderApache(t *testing.T) {
	tools.Need(t, "java", "mvn")
	const clusterID = "c3RvcmUtdW5kZXItdGVzdA"
	controller := cluster.NewForTest(t, cluster.Options{
		Controllers: 1, ControllerKind: peers.Apache44, ControllerID: 100, JVM: peers.ToolJVM,
		Config: map[string]string{
			"num.partitions": "2", "broker.session.timeout.ms": "600000", "auto.leader.rebalance.enable": "false",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
		},
		Configure: func(_ *cluster.Node, o *peers.BrokerOptions) error {
			o.ClusterID = clusterID
			return nil
		},
	}).ControllerNodes()[0]
	if err := controller.Start(); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Options{DefaultDataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	dialer, err := interbroker.NewDialer(nil, c, "CONTROLLER", config.Plaintext, nil)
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
