package server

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
	"github.com/barnabas-broker/barnabas/broker/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
)

// readKRaft reads the metadata log that an Apache Kafka node has left in a directory. It returns nil if the log is missing
// or empty.
func readKRaft(dir string) (*kraftimport.Metadata, error) {
	dir = filepath.Join(dir, kraftimport.DirName)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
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

// importKRaft returns the records that a new cluster takes over from Apache Kafka. If this node is the only controller now,
// it must also have been the only one before: the log of one controller out of several may lack committed records, or
// contain uncommitted ones.
func (s *Server) importKRaft(ctx context.Context, c *config.Config, dir string, read func() (*kraftimport.Metadata, error)) ([]metadata.Record, error) {
	m, err := read()
	if m == nil || err != nil {
		return nil, err
	}
	if s.cluster == nil && slices.ContainsFunc(m.Voters, func(id int32) bool { return id != s.logs.NodeID() }) {
		return nil, fmt.Errorf("the metadata of Apache Kafka in %s was kept by the nodes %d, but node %d is now the only controller, and its copy may lack the newest changes. "+
			"Name all controllers in controller.quorum.voters, and start them together", dir, m.Voters, s.logs.NodeID())
	}
	if s.cluster != nil {
		listener, ok := c.Value("inter.broker.listener.name")
		if !ok || listener == "" {
			listener, _ = c.Value("security.inter.broker.protocol")
		}
		if err := refuseApacheBrokers(ctx, m.Records, s.logs.NodeID(), listener); err != nil {
			return nil, err
		}
	}
	s.logger.Info("Importing the metadata of an Apache Kafka cluster", "dir", dir, "records", len(m.Records), "epoch", m.Epoch, "offset", m.NextOffset)
	return slices.DeleteFunc(m.Records, isUnknownFeature), nil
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

// refuseApacheBrokers returns an error if the records have an unfenced broker that still runs and cannot follow our
// controllers. Such a broker would go on leading its partitions after they have got other leaders. The registration alone does
// not show whether a broker runs: the brokers of a cluster that was killed, or stopped all at once, stay unfenced.
//
// self is the id of this node. listener is the name of the inter-broker listener, as far as this node knows it.
func refuseApacheBrokers(ctx context.Context, records []metadata.Record, self int32, listener string) error {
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
			if holdsConnection(ctx, address) {
				mu.Lock()
				defer mu.Unlock()
				running = append(running, fmt.Sprintf("%d at %s", b.ID, address))
			}
		})
	}
	if asking.Wait(); len(running) == 0 {
		return ctx.Err()
	}
	slices.Sort(running)
	return fmt.Errorf("brokers of Apache Kafka, or of an earlier Barnabas, still run, and cannot follow this controller: %s. Nothing is converted. "+
		"Start the controllers of Apache Kafka again and replace these brokers first, or stop them", strings.Join(running, ", "))
}

// holdsConnection reports whether a program listens at an address and keeps a silent connection open for a second, as a broker
// does with any security protocol. A proxy in front of a stopped broker accepts the connection too, but closes it.
func holdsConnection(ctx context.Context, address string) bool {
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

// lockOutApache makes Apache Kafka refuse a controller's directory after its metadata has moved. Controllers of Apache Kafka
// that were started again would be a second quorum, with the old metadata. Only the format version of quorum-state changes.
func lockOutApache(dir string) error {
	path := filepath.Join(dir, kraftimport.DirName, "quorum-state")
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Apache Kafka has not run here
	} else if err != nil {
		return err
	}
	state := map[string]json.RawMessage{}
	if err := json.Unmarshal(content, &state); err != nil || state == nil {
		return errors.Join(fmt.Errorf("%s is not a JSON object", path), err)
	}
	if string(state["data_version"]) == movedStateVersion {
		return nil
	}
	state["data_version"] = json.RawMessage(movedStateVersion)
	if content, err = json.Marshal(state); err != nil {
		return err
	}
	return replaceFile(path, content, true)
}
