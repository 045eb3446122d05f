package kraftstore

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Options of a Store. Dial, Controllers and ClusterID are required.
type Options struct {
	// Dial connects to the controller listener at an address.
	Dial func(ctx context.Context, address string) (Conn, error)
	// Controllers are the controller addresses from the configuration. It is enough if one of them is reachable.
	Controllers []string
	// Listener is the name of the controller listener. It selects the address when the log lists a controller's endpoints.
	Listener  string
	NodeID    int32
	ClusterID string
	// DirectoryID is the id of a data directory, which is sent in fetch requests so that the controllers can distinguish the
	// followers of the metadata log.
	DirectoryID protocol.UUID
	// StoppedEpoch is the broker epoch at this broker's last shutdown, or -1 if that shutdown was not clean.
	StoppedEpoch int64
	// HasDirectory reports whether a data directory is in use. Directories that are not in use are left out of the
	// registration, or the controllers would elect this broker as leader for replicas in them.
	HasDirectory func(id protocol.UUID) bool
	// CordonedDirs returns the data directories in use that are to get no new replicas. It may be nil.
	CordonedDirs func() []protocol.UUID
	// Features are the feature levels that this program supports. The store fails if the cluster uses any other level.
	Features []metadata.FeatureRange
	// Schema validates settings of brokers: Apache Kafka's controllers store those as they are.
	Schema metadata.ConfigSchema
	Logger *slog.Logger // nil discards the output
}

// Store implements [metadata.Store] and [metadata.QuorumStore].
type Store struct {
	metadata.UnsupportedCommands

	opts      Options
	logger    *slog.Logger
	publisher *metadata.Publisher
	quorum    *controllerTracker
	decider   *controller.Controller // only used to check broker settings
	turns     *commandSlots
	// commandTimeout limits the duration of every client command, even if the caller sets no deadline.
	commandTimeout time.Duration
	failed         chan error
	cancel         context.CancelFunc
	wg             sync.WaitGroup

	warned atomic.Int64 // time of the last error from reportFailedReplicas, in Unix milliseconds

	// Written by the goroutine that follows the log.
	fetchesAt  atomic.Pointer[position]         // position at which the next fetch starts
	committed  atomic.Pointer[position]         // end of the records that are known to be committed
	voters     atomic.Pointer[map[int32]string] // controller addresses found in the log; nil if it has none
	registered atomic.Int64                     // epoch of the last registration, -1 for none
	applied    atomic.Int64                     // offset of the last record in the image
	progress   atomic.Pointer[chan struct{}]    // closed and replaced when the applied offset increases
}

// oldestMetadataVersion is 3.9-IV0. At older levels, the controllers of Apache Kafka 3.9 write different records.
const oldestMetadataVersion = 21

// Open starts to fetch the cluster's metadata log. It returns once the image contains all records that were committed at
// the time of the call.
func Open(ctx context.Context, opts Options) (*Store, error) {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	opts.Features = append([]metadata.FeatureRange(nil), opts.Features...)
	for i := range opts.Features {
		if f := &opts.Features[i]; f.Name == "metadata.version" {
			f.Min = max(f.Min, oldestMetadataVersion)
		}
	}
	log, err := newReplica(opts.ClusterID, opts.Features)
	if err != nil {
		return nil, err
	}
	s := &Store{opts: opts, logger: opts.Logger, publisher: metadata.NewPublisher(log.image), quorum: newQuorum(opts.Controllers, opts.Dial),
		decider: controller.New(controller.Options{Schema: opts.Schema, LocalBroker: opts.NodeID}), turns: newCommandSlots(),
		commandTimeout: defaultCommandTimeout, failed: make(chan error, 1)}
	s.applied.Store(-1)
	s.registered.Store(-1)
	progress := make(chan struct{})
	s.progress.Store(&progress)
	following, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	ready := make(chan struct{})
	s.wg.Go(func() { (&logFollower{Store: s, replica: log, ready: ready}).run(following) })
	select {
	case <-ready:
		return s, nil
	case err = <-s.failed:
	case <-ctx.Done():
		err = errors.Join(ctx.Err(), errors.New("no active controller has sent the metadata"))
	}
	return nil, errors.Join(err, s.Close())
}

// Image implements metadata.Store.
func (s *Store) Image() *metadata.Image { return s.publisher.Image() }

// Subscribe implements metadata.Store.
func (s *Store) Subscribe(fn func(*metadata.Delta, *metadata.Image)) (cancel func()) {
	return s.publisher.Subscribe(fn)
}

// Supports implements metadata.Store.
func (s *Store) Supports(c metadata.Capability) error { return metadata.StoreApache.Supports(c) }

// Failed returns a channel that receives a fatal error, for example when the log contains a record that this program does
// not know.
func (s *Store) Failed() <-chan error { return s.failed }

// Close implements metadata.Store.
func (s *Store) Close() error {
	s.quorum.close()
	s.cancel()
	s.wg.Wait()
	return nil
}

// noteApplied records that the image contains the records up to an offset, and wakes the callers of waitApplied.
func (s *Store) noteApplied(offset int64) {
	if s.applied.Load() >= offset {
		return
	}
	s.applied.Store(offset)
	next := make(chan struct{})
	close(*s.progress.Swap(&next))
}

// waitApplied waits until the image contains the records up to an offset.
func (s *Store) waitApplied(ctx context.Context, offset int64) error {
	for {
		progress := *s.progress.Load()
		if s.applied.Load() >= offset {
			return nil
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return protocol.ErrRequestTimedOut
		}
	}
}

// catchUp waits until the image contains every record that was committed when catchUp was called. A controller responds to a
// command only after the command's effects, and the state on which the decision was based, are committed. So calling catchUp
// after a command makes both visible in the image.
func (s *Store) catchUp(ctx context.Context) error {
	for {
		_, epoch := s.quorum.leader()
		at := *s.fetchesAt.Load()
		request := s.fetchRequest(at, epoch)
		// Fetch without a replica id: the controllers need not track the position of this request.
		request.ReplicaState.ID, request.MaxWaitMillis, request.MaxBytes = -1, 0, 1
		resp, _, err := s.quorum.askController(ctx, request)
		if err != nil {
			return commandError(err)
		}
		p, err := onlyFetchedPartition(resp)
		if err != nil {
			return err
		}
		if protocol.ErrorCode(p.ErrorCode) == protocol.None && p.HighWatermark >= 0 {
			return s.waitApplied(ctx, p.HighWatermark-1)
		}
		select { // Wait until the follower has found the new leader or epoch, or a new leader has learned its high watermark.
		case <-ctx.Done():
			return protocol.ErrRequestTimedOut
		case <-time.After(retryPause):
		}
	}
}

// runCommand sends a command of a client to the controller and returns its response when the image shows its effects. The result
// mayRepeat is true if the command was retried, so that an earlier attempt may already have taken effect. If ctx has an
// [metadata.Client], the command is sent in the name of that client.
func (s *Store) runCommand(ctx context.Context, r kmsg.Request) (resp kmsg.Response, mayRepeat bool, err error) {
	ctx, done, err := s.acquireSlot(ctx, senderOf(ctx, thisBroker))
	if err != nil {
		return nil, false, err
	}
	defer done()
	if client, ok := metadata.ClientOf(ctx); ok {
		r = forwardedRequest{r, client}
	}
	resp, mayRepeat, err = s.runBrokerCommand(ctx, r)
	if rejected, ok := resp.(*kmsg.EnvelopeResponse); ok {
		return nil, mayRepeat, envelopeError(rejected)
	}
	return resp, mayRepeat, err
}

// acquireSlot waits for a slot for one command of a sender. The returned context ends after commandTimeout at the
// latest, because a controller may never respond to a request, for example one that is larger than it accepts. The caller must
// call done.
func (s *Store) acquireSlot(ctx context.Context, from limit.Client) (_ context.Context, done func(), err error) {
	if ctx.Err() != nil {
		return nil, nil, protocol.ErrRequestTimedOut
	}
	ctx, cancel := context.WithTimeout(ctx, s.commandTimeout)
	free, ok := s.turns.acquire(ctx, from)
	if !ok {
		cancel()
		return nil, nil, protocol.ErrRequestTimedOut
	}
	return ctx, func() { free(); cancel() }, nil
}

// catchUpForClient is like catchUp, but for a client command: it first waits for a slot.
func (s *Store) catchUpForClient(ctx context.Context) error {
	ctx, done, err := s.acquireSlot(ctx, senderOf(ctx, readers))
	if err != nil {
		return err
	}
	defer done()
	return s.catchUp(ctx)
}

// runBrokerCommand is like runCommand, but for the broker's own requests. It needs no slot, so clients cannot delay it.
func (s *Store) runBrokerCommand(ctx context.Context, r kmsg.Request) (resp kmsg.Response, mayRepeat bool, err error) {
	resp, mayRepeat, err = s.quorum.askController(ctx, r)
	if err != nil {
		return nil, mayRepeat, commandError(err)
	}
	return resp, mayRepeat, s.catchUp(ctx)
}

// commandTimeoutMs returns how long the controller may work on a command, in milliseconds.
func commandTimeoutMs(ctx context.Context) int32 {
	if deadline, ok := ctx.Deadline(); ok {
		return int32(min(max(time.Until(deadline).Milliseconds(), 1), math.MaxInt32))
	}
	return int32(defaultCommandTimeout / time.Millisecond)
}

const defaultCommandTimeout = 30 * time.Second

// errorOf converts an error code and message from a response into an error. It returns nil for code 0.
func errorOf(code int16, message *string) error {
	switch {
	case code == 0:
		return nil
	case message == nil || *message == "":
		return protocol.ErrorCode(code)
	}
	return protocol.Errorf(protocol.ErrorCode(code), "%s", *message)
}

// commandError converts the error of a command that got no response: errClosed becomes metadata.ErrClosed.
func commandError(err error) error {
	if errors.Is(err, errClosed) {
		return metadata.ErrClosed
	}
	return err
}
