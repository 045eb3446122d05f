package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// readKRaft reads the metadata log that an Apache Kafka node has left in a directory. It returns nil if the log is missing
// or empty.
func readKRaft(fsys env.FS, dir string) (*kraftimport.Metadata, error) {
	dir = filepath.Join(dir, kraftimport.DirName)
	if _, err := fsys.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	m, err := kraftimport.Read(os.DirFS(dir))
	if err != nil {
		return nil, fmt.Errorf("import the metadata of Apache Kafka in %s: %w", dir, err)
	}
	if m.NextOffset == 0 {
		return nil, nil
	}
	return m, nil
}

// checkProtectionOfImport compares a broker's configuration with the metadata that its start is about to import. The start does that
// again with the store, in checkProtectionInCluster. But a rejection there comes after the import, when Apache Kafka can no longer use
// the directory, and the operator could neither go on nor go back.
func (d *Decisions) checkProtectionOfImport(fsys env.FS, c *config.Config) error {
	if c.Broker().Metadata.NoBroker || d.lastRun != nil || hasStore(fsys, d.metadataDir) {
		return nil
	}
	m, err := readKRaft(fsys, d.metadataDir)
	if m == nil || err != nil {
		return nil // the import reports the error, if it needs this node's log
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range m.Records {
		if draft.Apply(r) != nil {
			return nil // likewise
		}
	}
	image, _ := draft.Finish(m.NextOffset)
	_, err = protection.CheckInCluster(image, d.NodeID, c, d.jaas, !hasPartitions(fsys, c.Broker().LogDirs))
	return err
}

// checkPortsOfImport returns an error if a start that is about to import metadata cannot bind a listener for clients. The broker binds
// them only after the import, which a port in use would leave behind. read returns Apache Kafka's log.
func (n *Node) checkPortsOfImport(ctx context.Context, b *config.Broker, read func() (*kraftimport.Metadata, error)) error {
	if m, _ := read(); m == nil || b.Metadata.NoBroker { // the import reports the error, if it needs this node's log
		return nil
	}
	for _, l := range b.Listeners {
		if l.Controller {
			continue // it is bound before the import
		}
		socket, err := env.Listen(ctx, n.opts.Env.Network, new(net.ListenConfig), net.JoinHostPort(l.Host, strconv.Itoa(l.Port)))
		if err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		_ = socket.Close() // it has accepted nothing
	}
	return nil
}

// importKRaft returns the records that a new cluster takes over from Apache Kafka. If this node is the only controller now,
// it must also have been the only one before: the log of one controller out of several may lack committed records, or
// contain uncommitted ones.
func (n *Node) importKRaft(ctx context.Context, c *config.Config, dir string, read func() (*kraftimport.Metadata, error)) ([]metadata.Record, error) {
	m, err := read()
	if m == nil || err != nil {
		return nil, err
	}
	if n.cluster == nil && slices.ContainsFunc(m.Voters, func(id int32) bool { return id != n.logs.NodeID() }) {
		return nil, fmt.Errorf(
			"the metadata of Apache Kafka in %s was kept by the nodes %d, but node %d is now the only controller, and its copy may lack the newest changes. "+
				"Name all controllers in controller.quorum.voters, and start them together", dir, m.Voters, n.logs.NodeID())
	}
	if err := errors.Join(checkFeatureLevels(m.Records), checkNoTieredTopics(m.Records)); err != nil {
		return nil, err
	}
	if n.cluster != nil {
		listener, ok := c.Value("inter.broker.listener.name")
		if !ok || listener == "" {
			listener, _ = c.Value("security.inter.broker.protocol")
		}
		if err := checkNoApacheBrokerRuns(ctx, m.Records, n.logs.NodeID(), listener); err != nil {
			return nil, err
		}
	}
	n.logger.Info("importing the metadata of an Apache Kafka cluster", "dir", dir, "records", len(m.Records), "epoch", m.Epoch, "offset", m.NextOffset)
	return slices.DeleteFunc(m.Records, isUnknownFeature), nil
}

// checkFeatureLevels returns an error if the records finalize a feature of this program at a level that it does not support.
// No broker could register, and that would show only after the conversion.
func checkFeatureLevels(records []metadata.Record) error {
	for _, r := range records {
		feature, ok := r.(*metadata.FeatureRecord)
		if !ok {
			continue
		}
		for _, f := range broker.SupportedFeatures() {
			if f.Name == feature.Name && (feature.Level < f.Min || feature.Level > f.Max) {
				return fmt.Errorf("the cluster of Apache Kafka has %s at level %d, and this program supports the levels %d to %d. Nothing is converted",
					f.Name, feature.Level, f.Min, f.Max)
			}
		}
	}
	return nil
}

// isUnknownFeature reports whether a record sets the level of a feature that this program does not support. No broker could
// register while such a feature is finalized.
func isUnknownFeature(r metadata.Record) bool {
	feature, ok := r.(*metadata.FeatureRecord)
	return ok && !slices.ContainsFunc(broker.SupportedFeatures(), func(f metadata.FeatureRange) bool { return f.Name == feature.Name })
}

// followsMove is a feature in the registration of a broker that changes to our controllers while it runs (see move.go). It is
// never finalized. Apache Kafka's controllers store features that they do not know.
var followsMove = metadata.FeatureRange{Name: "barnabas.controller.move", Min: 0, Max: 1}

// checkNoApacheBrokerRuns returns an error if the records have an unfenced broker that still runs and cannot follow our
// controllers. Such a broker would go on leading its partitions after they have got other leaders. The registration alone does
// not show whether a broker runs: the brokers of a cluster that was killed, or stopped all at once, stay unfenced.
//
// self is the id of this node. listener is the name of the inter-broker listener, as far as this node knows it.
func checkNoApacheBrokerRuns(ctx context.Context, records []metadata.Record, self int32, listener string) error {
	var mu sync.Mutex
	var running []string
	var asking sync.WaitGroup
	for _, r := range records {
		b, ok := r.(*metadata.BrokerRecord)
		if !ok || b.Fenced || b.ID == self || len(b.Endpoints) == 0 || slices.Contains(b.Features, followsMove) {
			continue
		}
		// Prefer the inter-broker listener: listeners for clients are often behind a proxy.
		at := max(0, slices.IndexFunc(b.Endpoints, func(e metadata.Endpoint) bool { return strings.EqualFold(e.Name, listener) }))
		address := net.JoinHostPort(b.Endpoints[at].Host, strconv.Itoa(int(b.Endpoints[at].Port)))
		asking.Go(func() {
			if keepsIdleConnectionOpen(ctx, address) {
				mu.Lock()
				defer mu.Unlock()
				running = append(running, fmt.Sprintf("%d at %s", b.ID, address))
			}
		})
	}
	asking.Wait()
	if len(running) == 0 {
		return ctx.Err()
	}
	slices.Sort(running)
	return fmt.Errorf("brokers of Apache Kafka still run, and cannot follow this controller: %s. Nothing is converted. "+
		"Start the controllers of Apache Kafka again and replace these brokers first, or stop them", strings.Join(running, ", "))
}

// keepsIdleConnectionOpen reports whether a program listens at an address and keeps a silent connection open for a second, as a broker
// does with any security protocol. A proxy in front of a stopped broker accepts the connection too, but closes it.
func keepsIdleConnectionOpen(ctx context.Context, address string) bool {
	conn, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	conn.SetReadDeadline(time.Now().Add(time.Second))
	_, err = conn.Read(make([]byte, 1))
	return errors.Is(err, os.ErrDeadlineExceeded)
}

// movedStateVersion is a format version of the file quorum-state that no Apache Kafka supports.
const movedStateVersion = "1000"

// checkApacheHasNotRunAgain returns an error if Apache Kafka has run in dir since the store took over its log. That is possible if the
// start that took it over ended before lockOutApache, or was one of an earlier version. The store then lacks all later changes.
// self is the id of this node, and read returns the log in dir.
func checkApacheHasNotRunAgain(fsys env.FS, dir string, store *raftstore.Store, self int32, read func() (*kraftimport.Metadata, error)) error {
	if state, err := readQuorumState(fsys, dir); err != nil || string(state["data_version"]) == movedStateVersion {
		return nil // lockOutApache reports the error
	}
	m, err := read()
	if err != nil || m == nil {
		return nil // a log that cannot be read is no reason to give up the store
	}
	evidence := evidenceOfLaterRun(m, store.Origin(), store.Image().Broker(self))
	if evidence == "" {
		return nil
	}
	return fmt.Errorf("a controller of Apache Kafka has run in %s since the metadata was taken over: %s. "+
		"To take the metadata over again, remove %s on all controllers, and the line barnabas.metadata.dir from their files %s. "+
		"To keep the store as it is, move %s away", dir, evidence, raftstore.DirName, log.MetaPropertiesName, kraftimport.DirName)
}

// evidenceOfLaterRun says what shows that Apache Kafka's log has gone on since a store took it over, or returns "". origin and registered
// are the store's origin and its registration of this node; each may be nil.
//
// Each run of Apache Kafka begins with an election, so its log passes the origin. An earlier version has stored no origin on a single
// node. But it has imported the node's broker epoch, which only grows in the store, and which each run of Apache Kafka raises in the log.
func evidenceOfLaterRun(m *kraftimport.Metadata, origin *raftstore.Position, registered *metadata.Broker) string {
	switch {
	case origin != nil && m.Epoch > origin.Epoch:
		return fmt.Sprintf("its log has reached epoch %d, and the store began at epoch %d", m.Epoch, origin.Epoch)
	case origin != nil || registered == nil:
		return ""
	}
	for _, r := range m.Records {
		if b, ok := r.(*metadata.BrokerRecord); ok && b.ID == registered.ID && b.Epoch > registered.Epoch {
			return fmt.Sprintf("broker %d has epoch %d in its log, and only %d in the store", b.ID, b.Epoch, registered.Epoch)
		}
	}
	return ""
}

func quorumStatePath(dir string) string {
	return filepath.Join(dir, kraftimport.DirName, "quorum-state")
}

// readQuorumState returns the fields of Apache Kafka's file quorum-state.
func readQuorumState(fsys env.FS, dir string) (state map[string]json.RawMessage, _ error) {
	content, err := env.ReadFile(fsys, quorumStatePath(dir))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(content, &state); err != nil || state == nil {
		return nil, errors.Join(fmt.Errorf("%s is not a JSON object", quorumStatePath(dir)), err)
	}
	return state, nil
}

// lockOutApache makes Apache Kafka reject a controller's directory after its metadata has moved. Controllers of Apache Kafka
// that were started again would be a second quorum, with the old metadata. Only the format version of quorum-state changes.
func (n *Node) lockOutApache(dir string) {
	if err := markQuorumStateMoved(n.opts.Env.FS, dir); err != nil {
		n.logger.Warn("cannot keep Apache Kafka from starting on this directory again: disable its service", "err", err)
	}
}

func markQuorumStateMoved(fsys env.FS, dir string) error {
	state, err := readQuorumState(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Apache Kafka has not run here
	} else if err != nil {
		return err
	}
	if string(state["data_version"]) == movedStateVersion {
		return nil
	}
	state["data_version"] = json.RawMessage(movedStateVersion)
	content, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return privatefile.ReplaceOn(fsys, quorumStatePath(dir), content, privatefile.Options{})
}
