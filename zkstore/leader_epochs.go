package zkstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
)

// ReadLeaderEpochs implements metadata.LeaderEpochReader. It does not compare topic ids: on ZooKeeper, a topic is deleted only
// after all its replicas have stopped.
func (s *Store) ReadLeaderEpochs(ctx context.Context, partitions []metadata.Leadership) ([]int32, error) {
	session := s.currentSession.Load()
	if !session.isConnected() {
		return nil, zk.ErrNoServer
	}
	epochs, done := make([]int32, len(partitions)), make(chan error, 1)
	go func() { done <- session.readLeaderEpochs(ctx, partitions, epochs) }() // a request ends only with its connection
	select {
	case err := <-done:
		return epochs, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// readLeaderEpochs fills epochs. Its barrier has the fence of the move, because the znodes are old once the cluster has left ZooKeeper.
func (s *session) readLeaderEpochs(ctx context.Context, partitions []metadata.Leadership, epochs []int32) error {
	if _, err := s.multi(&zk.CheckVersionRequest{Path: topicsPath, Version: -1}); err != nil {
		return err
	}
	return parallel(len(partitions), func(i int) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		path := fmt.Sprintf("%s/%s/partitions/%d/state", topicsPath, partitions[i].Topic, partitions[i].Partition)
		data, err := s.peekOnce(path)
		if errors.Is(err, zk.ErrNoNode) {
			epochs[i] = metadata.NoLeaderEpoch
			return nil
		}
		if err != nil {
			return err
		}
		var state stateNode
		err = decode(path, data, &state)
		epochs[i] = state.LeaderEpoch
		return err
	})
}
