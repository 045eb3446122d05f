package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/broker"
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
func (s *Server) importKRaft(dir string, read func() (*kraftimport.Metadata, error)) ([]metadata.Record, error) {
	m, err := read()
	if m == nil || err != nil {
		return nil, err
	}
	if s.cluster == nil && slices.ContainsFunc(m.Voters, func(id int32) bool { return id != s.logs.NodeID() }) {
		return nil, fmt.Errorf("the metadata of Apache Kafka in %s was kept by the nodes %d, but node %d is now the only controller, and its copy may lack the newest changes. "+
			"Name all controllers in controller.quorum.voters, and start them together", dir, m.Voters, s.logs.NodeID())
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
