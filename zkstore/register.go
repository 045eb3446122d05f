package zkstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RegisterBroker implements metadata.Store. The registration lasts as long as the ZooKeeper session, and the store renews it
// in each new session, and when another program deletes it.
func (s *Store) RegisterBroker(ctx context.Context, r metadata.BrokerRegistration) (int64, error) {
	if ctx.Err() != nil {
		return 0, protocol.ErrRequestTimedOut
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return 0, metadata.ErrClosed
	}
	epoch, err := s.register(ctx, &r)
	if err == nil && r.ID == s.opts.NodeID {
		s.registration = &r
	}
	return epoch, err
}

// register writes the broker's znode and adds the broker to the image. The caller must hold mu.
func (s *Store) register(ctx context.Context, r *metadata.BrokerRegistration) (epoch int64, err error) {
	created, err := s.createBrokerZnode(ctx, r)
	if err != nil {
		return 0, err
	}
	s.session.hasRegistration.Store(true)
	s.registered = max(s.registered, created)
	if r.ID == s.opts.NodeID {
		s.brokerEpoch = created
		s.hasLostZnode.Store(false)
		s.isDisplaced.Store(false)
		s.session.noteChange(brokerPath(r.ID)) // makes Store.restoreOwnZnode watch the znode
	}
	if !s.isController.Load() {
		broker := metadata.Broker{ID: r.ID, Epoch: created, Incarnation: r.Incarnation, Endpoints: r.Endpoints, Rack: r.Rack}
		if err := s.apply([]metadata.Record{&metadata.BrokerRecord{Broker: broker}}); err != nil {
			return 0, err
		}
		s.registration = r
		if s.Image().ControllerID() == metadata.NoLeader {
			return created, s.findOrBecomeController(ctx, false)
		}
		return created, nil
	}
	err = s.decideAndWrite(func(c *controller.Controller, m *metadata.Image, _ int64) (records []metadata.Record, err error) {
		records, epoch, err = c.RegisterBroker(m, *r, created)
		if err == nil && epoch < created {
			// The same process has registered in a new session. The other brokers know it by the epoch of the new znode.
			for _, record := range records {
				if b, ok := record.(*metadata.BrokerRecord); ok {
					b.Epoch = created
				}
			}
			epoch = created
		}
		return records, err
	})
	if err != nil {
		// Delete the znode, or the broker would appear to be registered.
		_, _ = s.session.multi(&zk.DeleteRequest{Path: brokerPath(r.ID), Version: -1})
		return 0, err
	}
	return epoch, s.electInitialLeaders()
}

// createBrokerZnode writes the znode of a broker and returns the id of the creating transaction, which is the broker's epoch. If
// another process has the znode, createBrokerZnode waits as awaitFreeID does.
func (s *Store) createBrokerZnode(ctx context.Context, r *metadata.BrokerRegistration) (epoch int64, err error) {
	path := brokerPath(r.ID)
	content := brokerNodeOf(r, time.Now().UnixMilli())
	content.Voters = s.opts.MoveVoters
	content.SessionTimeoutMs = int32(time.Duration(s.session.lease.timeout.Load()).Milliseconds())
	node := encode(content)
	for range maxAttempts {
		responses, err := s.session.multi(&zk.CreateRequest{Path: path, Acl: s.aclFor(path), Flags: zk.FlagEphemeral},
			&zk.SetDataRequest{Path: path, Data: node, Version: 0})
		if err == nil {
			return responses[1].Stat.Czxid, nil
		}
		if !errors.Is(err, zk.ErrNodeExists) && !errors.Is(err, errUnknown) {
			return 0, fmt.Errorf("register broker %d in ZooKeeper: %w", r.ID, err)
		}
		_, stat, err := s.session.get(path)
		if err != nil {
			return 0, err
		}
		if stat != nil && stat.EphemeralOwner == s.session.conn.SessionID() {
			responses, err := s.session.multi(&zk.SetDataRequest{Path: path, Data: node, Version: -1})
			if err != nil {
				return 0, fmt.Errorf("register broker %d in ZooKeeper: %w", r.ID, err)
			}
			return responses[0].Stat.Czxid, nil
		}
		// A znode of this process's previous session is still there if ZooKeeper was down when that session ended.
		if s.owns(stat) {
			_, err = s.session.multi(&zk.DeleteRequest{Path: path, Version: stat.Version})
		} else {
			err = s.awaitFreeID(ctx, s.Image().ClusterID(), r.ID)
		}
		if err != nil && !isConflict(err) && !errors.Is(err, errUnknown) {
			return 0, err
		}
	}
	return 0, errTooManyAttempts(path)
}

// UnregisterBroker implements metadata.Store.
func (s *Store) UnregisterBroker(ctx context.Context, id int32) error {
	if ctx.Err() != nil {
		return protocol.ErrRequestTimedOut
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return metadata.ErrClosed
	}
	if s.isController.Load() && s.Image().Broker(id) == nil {
		switch hasWaited, err := s.stopWaitingFor(id); {
		case errors.Is(err, errNotController):
			return protocol.ErrNotController
		case err != nil:
			s.logger.Warn("the removal of a broker could not be written to ZooKeeper", "broker", id, "err", err)
			return protocol.ErrRequestTimedOut
		case hasWaited:
			return nil
		}
	}
	err := s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
		return c.UnregisterBroker(m, id)
	})
	if err != nil {
		return err
	}
	_, err = s.session.multi(&zk.DeleteRequest{Path: brokerPath(id), Version: -1})
	if err != nil && !errors.Is(err, zk.ErrNoNode) {
		return protocol.ErrRequestTimedOut
	}
	return nil
}
