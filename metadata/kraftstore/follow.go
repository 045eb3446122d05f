package kraftstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftlog"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// fetchWait is how long the controller may wait for new records.
	fetchWait = 500 * time.Millisecond
	// fetchTimeout is how much longer than fetchWait the store waits before it gives up on a controller. It is the default
	// of controller.quorum.fetch.timeout.ms.
	fetchTimeout = 2 * time.Second
	// maxDialTimeout is the longest time for a connection and its login. It is the default of socket.connection.setup.timeout.ms.
	maxDialTimeout = 10 * time.Second
	// fetchMaxBytes is the size limit of one fetch. A larger batch is still returned whole.
	fetchMaxBytes = 1 << 20
	// maxSearchPause is the longest pause between two attempts to find the active controller.
	maxSearchPause = 500 * time.Millisecond
)

// metadataTopic is the id of the topic __cluster_metadata, which has one partition.
var metadataTopic = [16]byte{15: 1}

// logFollower copies the log from the active controller.
type logFollower struct {
	*Store
	replica *replica
	ready   chan struct{} // closed and set to nil after the fetch that has published the first image
	current bool          // the first image is published
}

// fatalError wraps an error after which the store cannot continue.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

func (f *logFollower) run(ctx context.Context) {
	f.notePosition()
	failures, timeouts, since := 0, 0, time.Now()
	for ctx.Err() == nil {
		address := f.quorum.nextAddress()
		served, err := f.followController(ctx, address, f.dialTimeout(timeouts))
		f.quorum.markLost(address)
		var fatal fatalError
		if errors.As(err, &fatal) {
			f.logger.Error("cannot replicate the metadata of the cluster", "controller", address, "err", err)
			f.failed <- err
			return
		}
		if served {
			failures, timeouts, since = 0, 0, time.Now()
		} else if errors.Is(err, context.DeadlineExceeded) {
			timeouts++
		}
		failures++
		if err != nil && failures&(failures-1) == 0 && time.Since(since) > time.Second && ctx.Err() == nil {
			f.logger.Warn("no active controller is found", "asked", address, "attempts", failures, "err", err)
		}
		// The pause doubles only with every fourth attempt, because the attempts go to the controllers in turn.
		_ = pace.Sleep(ctx, pace.Backoff{First: retryPause, Max: maxSearchPause}.After(1+failures/4)) // the loop checks ctx
	}
}

// dialTimeout is short at first, so that a dead controller delays the search little. It doubles after as many timeouts as there are
// controllers. An overloaded controller still works on each abandoned TLS handshake, so with a fixed limit it might finish none in time.
func (f *logFollower) dialTimeout(timeouts int) time.Duration {
	return pace.Backoff{First: fetchTimeout, Max: maxDialTimeout}.After(1 + timeouts/len(f.opts.Controllers))
}

// followController fetches from one controller until a fetch fails or the controller turns out not to be active. The result served
// is true if at least one fetch succeeded.
func (f *logFollower) followController(ctx context.Context, address string, dialTimeout time.Duration) (served bool, err error) {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := f.quorum.dial(dialing, address)
	if err != nil {
		return false, err
	}
	defer conn.Close() //nolint:errcheck // a network connection
	for {
		_, epoch := f.quorum.leader()
		err := f.fetch(ctx, conn, epoch)
		if _, newEpoch := f.quorum.leader(); errors.Is(err, protocol.ErrFencedLeaderEpoch) && newEpoch > epoch {
			continue // our epoch was stale; retry, because this controller may lead in the new one
		}
		if err != nil {
			return served, err
		}
		if !served {
			served = true
			f.quorum.markActive(address)
		}
		if f.current && f.ready != nil {
			close(f.ready)
			f.ready = nil
		}
	}
}

// fetch asks a controller once for records and applies them. The error is nil only if the controller is the active one.
func (f *logFollower) fetch(ctx context.Context, conn Conn, epoch int32) error {
	resp, err := sendWithTimeout(ctx, conn, f.fetchRequest(f.replica.position(), epoch))
	if err != nil {
		return err
	}
	p, err := onlyFetchedPartition(resp)
	if err != nil {
		return err
	}
	if p.CurrentLeader.LeaderEpoch >= 0 {
		f.quorum.noteLeader(p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch, resp.(*kmsg.FetchResponse).Brokers)
	}
	if code := protocol.ErrorCode(p.ErrorCode); code != protocol.None {
		return fmt.Errorf("fetch the metadata log: %w", code)
	}
	switch {
	case p.SnapshotID.Epoch >= 0 && p.SnapshotID.EndOffset >= 0:
		err = f.readSnapshot(ctx, conn, position{p.SnapshotID.EndOffset, p.SnapshotID.Epoch}, epoch)
	case p.DivergingEpoch.Epoch >= 0 && p.DivergingEpoch.EndOffset >= 0:
		if err = f.replica.truncate(position{p.DivergingEpoch.EndOffset, p.DivergingEpoch.Epoch}); err != nil {
			err = fatalError{err}
		}
	default:
		err = f.applyFetched(p)
	}
	f.notePosition()
	return err
}

// applyFetched adds records to the replica and publishes the new image.
func (f *logFollower) applyFetched(p *kmsg.FetchResponseTopicPartition) error {
	if err := f.replica.add(p.RecordBatches); err != nil {
		return fatalError{err}
	}
	id, _ := f.quorum.leader()
	delta, err := f.replica.applyCommitted(p.HighWatermark, id)
	if err != nil {
		return fatalError{err}
	}
	f.noteVoters()
	switch {
	case f.current:
		if delta != nil {
			f.publisher.Publish(delta, f.replica.image)
		}
	case f.replica.start.offset >= p.HighWatermark && p.HighWatermark > 0:
		f.publisher.Publish(metadata.Diff(f.Image(), f.replica.image), f.replica.image)
		f.current = true
	default:
		return nil // publish no image until the replica has caught up with the high watermark
	}
	f.noteApplied(f.replica.applied)
	return nil
}

// readSnapshot replaces the replica with the snapshot that ends at the given position. The controller sends a snapshot when
// the broker starts, and when the broker was offline for so long that the records it needs have been deleted.
func (f *logFollower) readSnapshot(ctx context.Context, conn Conn, end position, epoch int32) error {
	s, err := f.replica.beginSnapshot(end)
	if err != nil {
		return fatalError{err}
	}
	for at, size := int64(0), int64(1); at < size; {
		resp, err := sendWithTimeout(ctx, conn, f.snapshotRequest(end, epoch, at))
		if err != nil {
			return err
		}
		r := resp.(*kmsg.FetchSnapshotResponse)
		if r.ErrorCode != 0 {
			return fmt.Errorf("fetch a snapshot of the metadata: %w", protocol.ErrorCode(r.ErrorCode))
		}
		if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 {
			return errBadResponse
		}
		p := &r.Topics[0].Partitions[0]
		if p.ErrorCode != 0 { // the snapshot may have been replaced by a newer one
			return fmt.Errorf("fetch a snapshot of the metadata: %w", protocol.ErrorCode(p.ErrorCode))
		}
		if p.Position != at || (len(p.Bytes) == 0 && at < p.Size) {
			return errBadResponse
		}
		if err := s.add(p.Bytes); err != nil {
			return fatalError{err}
		}
		at, size = at+int64(len(p.Bytes)), p.Size
	}
	id, _ := f.quorum.leader()
	next, err := s.finish(id)
	if err != nil {
		return fatalError{err}
	}
	if end.offset <= f.replica.applied {
		return fatalError{fmt.Errorf("%w: a snapshot ends at offset %d, and the records up to %d had been committed",
			kraftlog.ErrCorrupt, end.offset, f.replica.applied)}
	}
	f.replica = next
	f.noteVoters()
	if f.current {
		f.publisher.Publish(metadata.Diff(f.Image(), next.image), next.image)
		f.noteApplied(next.applied)
	}
	return nil
}

var errBadResponse = errors.New("the controller's response does not match the request")

// sendWithTimeout sends one of the follower's requests, with a timeout in case the controller does not respond.
func sendWithTimeout(ctx context.Context, conn Conn, r kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchWait+fetchTimeout)
	defer cancel()
	return conn.Request(ctx, r)
}

// fetchRequest builds a request for the records that start at the given position.
func (s *Store) fetchRequest(at position, epoch int32) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.ClusterID, r.ReplicaState.ID = r.MaxVersion(), &s.opts.ClusterID, s.opts.NodeID
	r.MaxWaitMillis, r.MaxBytes, r.SessionEpoch = int32(fetchWait/time.Millisecond), fetchMaxBytes, -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch = epoch
	p.FetchOffset = at.offset
	p.LastFetchedEpoch = at.epoch
	p.ReplicaDirectoryID = s.opts.DirectoryID
	t := kmsg.NewFetchRequestTopic()
	t.TopicID, t.Partitions = metadataTopic, []kmsg.FetchRequestTopicPartition{p}
	r.Topics = append(r.Topics, t)
	return r
}

func (s *Store) snapshotRequest(end position, epoch int32, at int64) *kmsg.FetchSnapshotRequest {
	r := kmsg.NewPtrFetchSnapshotRequest()
	r.Version = r.MaxVersion()
	r.ClusterID = &s.opts.ClusterID
	r.ReplicaID = s.opts.NodeID
	r.MaxBytes = fetchMaxBytes
	p := kmsg.NewFetchSnapshotRequestTopicPartition()
	p.CurrentLeaderEpoch = epoch
	p.SnapshotID.EndOffset = end.offset
	p.SnapshotID.Epoch = end.epoch
	p.Position = at
	p.ReplicaDirectoryID = s.opts.DirectoryID
	t := kmsg.NewFetchSnapshotRequestTopic()
	t.Topic, t.Partitions = "__cluster_metadata", []kmsg.FetchSnapshotRequestTopicPartition{p}
	r.Topics = append(r.Topics, t)
	return r
}

// onlyFetchedPartition returns the only partition of a response to Fetch.
func onlyFetchedPartition(resp kmsg.Response) (*kmsg.FetchResponseTopicPartition, error) {
	r := resp.(*kmsg.FetchResponse)
	if code := protocol.ErrorCode(r.ErrorCode); code != protocol.None {
		err := fmt.Errorf("fetch the metadata log: %w", code)
		if code == protocol.ErrInconsistentClusterID {
			return nil, fatalError{fmt.Errorf("%w: the controllers belong to another cluster than this broker", err)}
		}
		return nil, err
	}
	if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 {
		return nil, errBadResponse
	}
	return &r.Topics[0].Partitions[0], nil
}

func (f *logFollower) notePosition() {
	at := f.replica.position()
	f.fetchesAt.Store(&at)
	committed := f.replica.start
	f.committed.Store(&committed)
}

// noteVoters records the controller addresses from the newest voters record in the log.
func (f *logFollower) noteVoters() {
	if f.replica.voters == nil {
		return
	}
	addresses, list := map[int32]string{}, []string(nil)
	for _, v := range f.replica.voters {
		for _, e := range v.Endpoints {
			if e.Name == f.opts.Listener || f.opts.Listener == "" {
				addresses[v.ID] = net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
				list = append(list, addresses[v.ID])
				break
			}
		}
	}
	f.voters.Store(&addresses)
	f.quorum.setVoters(list)
	f.replica.voters = nil
}
