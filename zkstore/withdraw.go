package zkstore

import (
	"context"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// SetWithdrawn ends the session, so that each controller, also Apache Kafka's, elects other leaders. While the broker is withdrawn,
// its next sessions follow permissions and settings, but it neither registers nor becomes the controller. It returns as after
// an expired session.
func (s *Store) SetWithdrawn(isWithdrawn bool) {
	s.isWithdrawn.Store(isWithdrawn)
	session := s.currentSession.Load() // a later one sees the new value
	session.isGivenUp.Store(true)
	session.close()
}

// ReadTopics returns an image with the topics and the settings that ZooKeeper has now. The store's own image has only the ISRs
// that the controller has sent. ReadTopics takes no lock, and waits for ZooKeeper until the session ends.
func (s *Store) ReadTopics(context.Context) (*metadata.Image, error) {
	session := s.follower.Load().session // it has found this cluster's data
	if !session.isConnected() || s.move.isFrozen.Load() {
		return nil, protocol.ErrNotController
	}
	if err := session.barrier(); err != nil {
		return nil, err
	}
	ignore := func(error) {} // a controller skips an unusable znode too
	r := &reader{session: session, image: metadata.EmptyImage(), isDeleted: func(string) bool { return false }, unclear: ignore, skip: ignore,
		readable: func(_ string, config map[string]string) map[string]string { return config }}
	records, err := readSequentially(r.readNewTopics, r.readBrokerConfigs)
	if err != nil {
		return nil, err
	}
	draft := metadata.NewDraft(r.image)
	for _, record := range records {
		if err := draft.Apply(record); err != nil {
			return nil, err
		}
	}
	image, _ := draft.Finish(1)
	return image, nil
}
