package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

const apacheClusterID = "bWVzc2VuZ2VyQmFybmFiYQ"

// apacheNodes returns the configurations of controller 1 and broker 2. Both have a directory of Apache Kafka 3.9.2.
func apacheNodes(t *testing.T) (controller, broker *config.Config) {
	socket := listenAnywhere(t)
	socket.Close()
	node := func(id int, roles string) *config.Config {
		dir := t.TempDir()
		err := errors.Join(os.CopyFS(filepath.Join(dir, kraftimport.DirName), os.DirFS("../../metadata/kraftimport/testdata/3.9.2-directories")),
			os.WriteFile(filepath.Join(dir, "meta.properties"), fmt.Appendf(nil, "version=1\ncluster.id=%s\nnode.id=%d\n", apacheClusterID, id), 0o644))
		if err != nil {
			t.Fatal(err)
		}
		c, err := config.Load(config.Options{Overrides: testkit.QuorumNode(id, roles, []string{socket.Addr().String()}, "log.dirs="+dir,
			"barnabas.admin.listener=", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT")})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	return node(1, "controller"), node(2, "broker")
}

func dataDir(c *config.Config) string { return c.Broker().LogDirs[0] }

// importing starts a node with --import, and stops it at the end of the test.
func importing(t *testing.T, c *config.Config) (*Node, error) {
	s, err := Open(t.Context(), Options{Config: c, Import: true})
	if err == nil {
		t.Cleanup(func() { s.Close(context.Background()) })
	}
	return s, err
}

func mustImport(t *testing.T, c *config.Config) *Node {
	t.Helper()
	s, err := importing(t, c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// The broker would set all its partitions aside.
func TestConvertedBrokerRejectsControllersWithoutTheMetadata(t *testing.T) {
	controller, broker := apacheNodes(t)
	if err := os.RemoveAll(filepath.Join(dataDir(controller), kraftimport.DirName)); err != nil {
		t.Fatal(err)
	}
	mustImport(t, controller)
	if _, err := importing(t, broker); err == nil || !strings.Contains(err.Error(), "without the metadata log") {
		t.Fatalf("the broker has started: %v", err)
	}
	if err := os.Remove(filepath.Join(dataDir(broker), followedName)); err != nil { // as the error says
		t.Fatal(err)
	}
	mustImport(t, broker)
}

// A store that the broker has never served from may have the Raft log of controllers that it has rejected.
func TestStoreOfAnUnfinishedMoveIsDiscarded(t *testing.T) {
	controller, broker := apacheNodes(t)
	dir := dataDir(broker)
	left, err := raftstore.Open(t.Context(),
		raftstore.Options{Dir: filepath.Join(dir, raftstore.DirName), NodeID: 2, DirectoryID: protocol.NewUUID(), ClusterID: apacheClusterID})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(left.Close(), followedPosition{clusterID: apacheClusterID}.write(env.OS{}, dir)); err != nil {
		t.Fatal(err)
	}
	mustImport(t, controller)
	if mustImport(t, broker).Store().Image().Topic("late") == nil {
		t.Error("the broker does not have the metadata of the controller")
	}
}

// The controller is killed before it has locked Apache Kafka out. The move is undone, and done again later.
func TestControllerRejectsAStoreThatApacheKafkaHasOvertaken(t *testing.T) {
	controller, _ := apacheNodes(t)
	dir := filepath.Join(dataDir(controller), kraftimport.DirName)
	statePath, logPath := filepath.Join(dir, "quorum-state"), filepath.Join(dir, "00000000000000000000.log")
	state, stateErr := os.ReadFile(statePath)
	batches, logErr := os.ReadFile(logPath)
	for b := batches; len(b) > 0; b = b[12+binary.BigEndian.Uint32(b[8:]):] {
		b[15]++ // the leader epoch, which the checksum does not cover
	}
	if err := errors.Join(stateErr, logErr); err != nil {
		t.Fatal(err)
	}
	if err := mustImport(t, controller).Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(statePath, state, 0o644), os.WriteFile(logPath, batches, 0o644)); err != nil {
		t.Fatal(err)
	}
	if _, err := importing(t, controller); err == nil || !strings.Contains(err.Error(), "has run in") {
		t.Errorf("the controller has started: %v", err)
	}
	if now, err := os.ReadFile(statePath); err != nil || string(now) != string(state) {
		t.Errorf("quorum-state: %s, %v", now, err)
	}
}

// No broker could register, and Apache Kafka would be locked out.
func TestUnsupportedFeatureLevelIsNotImported(t *testing.T) {
	controller, _ := apacheNodes(t)
	s := mustImport(t, controller)
	_, err := s.importKRaft(t.Context(), controller, "dir", func() (*kraftimport.Metadata, error) {
		return &kraftimport.Metadata{Records: []metadata.Record{&metadata.FeatureRecord{Name: "group.version", Level: 100}}}, nil
	})
	if err == nil || !strings.Contains(err.Error(), "group.version at level 100") {
		t.Error(err)
	}
}

func TestTieredTopicIsNotImported(t *testing.T) {
	controller, _ := apacheNodes(t)
	tiered := &metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "old"},
		Name: "remote.storage.enable", Value: new("true")}
	_, err := mustImport(t, controller).importKRaft(t.Context(), controller, "dir", func() (*kraftimport.Metadata, error) {
		return &kraftimport.Metadata{Records: []metadata.Record{tiered}}, nil
	})
	if err == nil || !strings.Contains(err.Error(), "topic old has remote records") {
		t.Error(err)
	}
}

// With a lower position, or none, the broker would accept controllers that lack committed changes.
func TestDamagedPositionStopsTheStart(t *testing.T) {
	_, broker := apacheNodes(t)
	path := filepath.Join(dataDir(broker), followedName)
	line := followedPosition{clusterID: apacheClusterID, Position: raftstore.Position{Epoch: 3, End: 573}}.line()
	for pos := range line {
		content := []byte(line)
		content[pos] ^= 1
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		var d Decisions
		d.chooseStore(t.Context(), Options{Env: env.Env{FS: env.OS{}}, Config: broker}, ProbeNever)
		if err := d.err(); err == nil || !strings.Contains(err.Error(), path) {
			t.Fatalf("%q: %v", content, err)
		}
	}
}
