package zkstore

import (
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// decidePlacement runs a decision that places new replicas. A closed cluster with too few running brokers also gives replicas to
// stopped ones, as KRaft does. Otherwise the first group of a kind could not start while one of three brokers is down. errOf returns
// the error of one result. The caller must hold s.mu.
func decidePlacement[R any](s *Store, m *metadata.Image, errOf func(R) error,
	decide func(*metadata.Image) ([]metadata.Record, []R)) ([]metadata.Record, []R) {
	records, results := decide(m)
	lacksBrokers := slices.ContainsFunc(results, func(r R) bool { return errors.Is(errOf(r), protocol.ErrInvalidReplicationFactor) })
	if !lacksBrokers || !isClosedCluster(m) {
		return records, results
	}
	all, err := s.withStoppedBrokers(m)
	if err != nil {
		return records, results // they say that too few brokers are registered
	}
	return decide(all)
}

// withStoppedBrokers returns an image with a fenced broker for each id that has a replica and no registration in ZooKeeper. An id
// that a broker of Apache Kafka has taken is therefore left out.
func (s *Store) withStoppedBrokers(m *metadata.Image) (*metadata.Image, error) {
	registered, err := s.session.registeredIDs()
	if err != nil || len(m.Brokers()) == 0 {
		return m, err
	}
	rack := m.Brokers()[0].Rack // ZooKeeper has lost the real one, and a rack of its own would attract replicas
	draft := metadata.NewDraft(m)
	for _, id := range m.UnregisteredBrokers() {
		if slices.Contains(registered, id) {
			continue
		}
		if err := draft.Apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Rack: rack, Fenced: true}}); err != nil {
			return nil, err
		}
	}
	all, _ := draft.Finish(m.Version())
	return all, nil
}
