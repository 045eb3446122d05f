package raftstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// request is one command that is queued for, or being handled by, the deciding goroutine (see Store.decisionLoop).
type request struct {
	ctx context.Context
	// decide runs the command on the controller. The closure stores the command's result itself, and returns an error only
	// if the whole command fails. The argument version is the lowest version that the image can have once the records are
	// applied.
	decide func(c *controller.Controller, m *metadata.Image, version int64) ([]metadata.Record, error)
	// If waitsForAllBrokers is true, the response waits until all live brokers have applied the change, see [applyTracker].
	waitsForAllBrokers bool
	err                error         // read after done is closed
	done               chan struct{} // closed when the command is over
}

func (r *request) finish(err error) {
	r.err = err
	close(r.done)
}

// run executes one command. See [command] for isClientChange.
func (s *Store) run(ctx context.Context, isClientChange bool,
	decide func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, error)) error {
	if ctx.Err() != nil {
		return protocol.ErrRequestTimedOut
	}
	r := &request{ctx: ctx, decide: decide, waitsForAllBrokers: isClientChange, done: make(chan struct{})}
	queue := s.nodeRequests
	if isClientChange {
		queue = s.requests
	}
	select {
	case <-s.closing:
		return metadata.ErrClosed
	default:
	}
	select {
	case queue <- r:
	case <-ctx.Done():
		return protocol.ErrRequestTimedOut
	case <-s.closing:
		return metadata.ErrClosed
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return protocol.ErrRequestTimedOut
	case <-s.decided:
	}
	select {
	case <-r.done:
		return r.err
	default:
		return metadata.ErrClosed // the request was queued after Store.rejectWaitingCommands had run
	}
}

const (
	maxBatchCommands = 256
	maxBatchRecords  = 20_000 // a batch with this many records accepts no more commands
	maxBatchBytes    = 8 << 20
	maxCommandBytes  = 32 << 20
	// maxEntryBytes limits an entry, so that each of its records fits in a section of a snapshot.
	maxEntryBytes = maxSectionBytes - 1<<20
)

var errTooLarge = &protocol.Error{Code: protocol.ErrPolicyViolation, Message: "The change is too large for the metadata log."}

// decisionLoop is the deciding goroutine. It takes commands in batches, and has the controller decide each batch based on
// committed state. It also notices when this node becomes the leader. While this node is the leader of a cluster with
// several brokers, it calls tick every second.
//
// A batch of clients' changes can take seconds, because this node creates its logs before the batch ends. So the commands of nodes
// have their own queue and their own batches, and get a turn after each other step. Otherwise heartbeats would wait for all
// queued changes, and a tick could fence a broker whose heartbeat is in the queue.
func (s *Store) decisionLoop() {
	defer close(s.decided)
	defer s.responders.Wait()
	defer s.rejectWaitingCommands()
	ticker := &leaderTicker{timer: time.NewTimer(time.Hour)}
	ticker.timer.Stop()
	defer ticker.timer.Stop()
	nextBalance := time.Time{}
	for {
		ticker.arm(s.leading && len(s.Image().Brokers()) > 1)
		select {
		case <-s.closing:
			return
		case leader := <-s.raft.LeaderCh():
			s.leading = false
			if leader {
				s.becomeController()
				nextBalance = s.now().Add(s.opts.RebalanceInterval)
			}
		case r := <-s.requests:
			s.decideBatch(r, s.requests)
		case r := <-s.nodeRequests:
			s.decideBatch(r, s.nodeRequests)
		case <-ticker.timer.C:
			ticker.set = false
			balance := !s.now().Before(nextBalance)
			if balance {
				nextBalance = s.now().Add(s.opts.RebalanceInterval)
			}
			s.renewSessionsAfterPause(time.Since(ticker.since)) // the timer fires late if this process was paused or starved of CPU
			if s.tick(balance) {
				nextBalance = s.now()
			}
		}
		if s.leading && len(s.nodeRequests) > 0 {
			s.decideBatch(<-s.nodeRequests, s.nodeRequests)
		}
	}
}

func (s *Store) now() time.Time {
	if s.opts.Controller.Now != nil {
		return s.opts.Controller.Now()
	}
	return time.Now()
}

// leaderTicker wakes the deciding goroutine every second, but only while this node leads a cluster of several brokers. A single
// node has no sessions to check and sleeps while it is idle.
type leaderTicker struct {
	timer *time.Timer
	set   bool
	since time.Time // when the timer was started
}

func (a *leaderTicker) arm(wanted bool) {
	switch {
	case wanted && !a.set:
		a.timer.Reset(time.Second)
		a.since = time.Now()
	case !wanted && a.set:
		a.timer.Stop()
	}
	a.set = wanted
}

// rejectWaitingCommands rejects the commands that still wait when the store closes.
func (s *Store) rejectWaitingCommands() {
	for {
		select {
		case r := <-s.requests:
			r.finish(metadata.ErrClosed)
		case r := <-s.nodeRequests:
			r.finish(metadata.ErrClosed)
		default:
			return
		}
	}
}

// becomeController makes this node the controller, once it has applied all earlier entries. Its first entry raises the controller
// epoch, so that any later entry that was decided in an earlier epoch is ignored.
func (s *Store) becomeController() {
	lastContact := s.raft.LastContact() // last contact with the previous leader
	if err := s.await(s.raft.Barrier(0)); err != nil {
		return // no longer leader, or closing
	}
	if err := s.machine.err(); err != nil {
		s.finishStart(err)
		return
	}
	// The barrier has passed, so the image holds every entry that an earlier controller has committed.
	image := s.Image()
	if err := image.CheckUnlocked(); err != nil {
		s.reportFatal(err)
		return
	}
	if image.ClusterID() != "" {
		if err := s.checkClusterID(image); err != nil {
			s.finishStart(err)
			return
		}
	}
	records := []metadata.Record{&metadata.ControllerRecord{ID: s.opts.NodeID, Epoch: image.ControllerEpoch() + 1}}
	if image.ClusterID() == "" {
		initial, err := s.initialRecords()
		if err != nil {
			s.finishStart(err)
			return
		}
		records = append(records, initial...)
	}
	draft := metadata.NewDraft(image)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			s.finishStart(err)
			return
		}
	}
	if next, _ := draft.Finish(image.Version()); next.OperatorKey() != "" && next.CheckUnlocked() == nil {
		topicKeys := s.controller.MissingTopicKeys(next)
		next.SealSecrets(topicKeys)
		records = append(records, topicKeys...)
	}
	if err := s.propose(image, records); err != nil {
		if s.isAlone() {
			s.finishStart(err)
		}
		return
	}
	// The new epoch is committed and applied. No entry that was decided in an earlier epoch can take effect any more.
	s.leading = true
	s.controller.Activate(s.Image())
	if !lastContact.IsZero() {
		s.controller.SilentSince(image.ControllerID(), lastContact)
	}
	s.finishStart(nil)
}

// initialRecords returns the records with which a new cluster begins.
func (s *Store) initialRecords() ([]metadata.Record, error) {
	id := cmp.Or(s.opts.ClusterID, s.opts.NewClusterID)
	if id == "" {
		id = s.newUUID().String()
	}
	records := []metadata.Record{&metadata.ClusterIDRecord{ClusterID: id}}
	if s.opts.Initial != nil {
		// Imported metadata gets its key later, when all its brokers are known to be ours.
		if initial, err := s.opts.Initial(); err != nil || len(initial) > 0 {
			return append(records, withLevel(initial)...), err
		}
	}
	records = append(records, metadata.LevelRecord(s.opts.NewestLevel))
	if s.opts.InitialFeatures != nil {
		features, err := s.opts.InitialFeatures()
		if err != nil {
			return nil, err
		}
		records = append(records, features...)
	}
	var secrets []metadata.Record
	if s.opts.InitialSecrets != nil {
		var err error
		if secrets, err = s.opts.InitialSecrets(); err != nil {
			return nil, err
		}
	}
	if ring := s.opts.Controller.OperatorKeys.Known(); len(ring) > 0 {
		secrets = metadata.EmptyImage().RotationRecords(ring[0], keys.New(), secrets...)
	}
	return append(records, secrets...), nil
}

func (s *Store) newUUID() protocol.UUID {
	if s.opts.Controller.NewUUID != nil {
		return s.opts.Controller.NewUUID()
	}
	return protocol.NewUUID()
}

// commandBatch is a group of commands whose records are proposed as one entry. Each command is decided on the state that the
// earlier commands in the batch produce.
type commandBatch struct {
	base *metadata.Image
	// head is the base image plus all records decided so far, except those that are still in the draft field.
	head    *metadata.Image
	draft   *metadata.Draft // the last command's records applied to head, or nil
	count   int             // number of records
	encoded []byte          // the encoded records, concatenated
	decided []*request
}

// decideBatch decides the given command and others from its queue, proposes their records as one entry, and responds to the
// commands.
func (s *Store) decideBatch(first *request, queue <-chan *request) {
	if !s.leading {
		first.finish(protocol.ErrNotController)
		return
	}
	if err := s.machine.err(); err != nil {
		first.finish(protocol.ErrUnknownServerError)
		return
	}
	s.tracker.reportVersions(s.controller)
	image := s.Image()
	b := &commandBatch{base: image, head: image, encoded: s.scratch[:0]}
	s.decideOne(b, first)
	for more := true; more && len(b.decided) < maxBatchCommands && b.count < maxBatchRecords && len(b.encoded) < maxBatchBytes; {
		select {
		case r := <-queue:
			s.decideOne(b, r)
		default:
			more = false
		}
	}
	// Each command has a tentative result. If the proposal fails, all of them fail, even those without records: their
	// results may depend on the records of earlier commands in the batch.
	var err error
	var version uint64
	if b.count > 0 {
		if version, err = s.proposeBatch(b); err == nil {
			s.logFencingChanges(b.base, s.Image())
		}
	}
	s.recycleEncodeBuffer(b.encoded)
	// The entry is applied on this node, or has failed. Commands that wait for the other brokers do so in another goroutine,
	// so that a slow broker does not delay the next batch.
	var waiting []*request
	for _, r := range b.decided {
		if err != nil {
			r.err = err
		}
		if r.waitsForAllBrokers && version > 0 && !s.isAlone() {
			waiting = append(waiting, r)
			continue
		}
		r.finish(r.err)
	}
	if waiting != nil {
		s.responders.Go(func() {
			s.tracker.waitUntilAllServe(version)
			for _, r := range waiting {
				r.finish(r.err)
			}
		})
	}
}

// decideOne adds one command to the batch, or fails it at once if its context has ended.
func (s *Store) decideOne(b *commandBatch, r *request) {
	if r.ctx.Err() != nil {
		r.finish(protocol.ErrRequestTimedOut)
		return
	}
	if b.draft != nil {
		b.head, _ = b.draft.Finish(b.head.Version())
		b.draft = nil
	}
	b.decided = append(b.decided, r)
	records, err := r.decide(s.controller, b.head, b.base.Version()+1)
	r.err = err
	if err != nil || len(records) == 0 {
		return
	}
	b.head.SealSecrets(records)
	r.err = s.addToBatch(b, records, maxCommandBytes)
}

// addToBatch adds the records of one decision to a batch, or returns an error and leaves the batch as it is. Each record that
// the controller proposes passes here.
//
// Every node must be able to apply the records, now and in every replay, so they are applied to a draft first. The draft
// rejects a record above the cluster's level.
func (s *Store) addToBatch(b *commandBatch, records []metadata.Record, maxBytes int) error {
	encoded := b.encoded
	for _, record := range records {
		encoded = metadata.AppendRecord(encoded, record)
		if len(encoded)-len(b.encoded) > maxBytes {
			return errTooLarge
		}
	}
	draft := metadata.NewDraft(b.head)
	for _, record := range records {
		err := draft.Apply(record)
		if aboveLevel, ok := errors.AsType[*protocol.Error](err); ok {
			return aboveLevel
		}
		if err != nil {
			s.opts.Logger.Error("a record from the controller cannot be applied to the current metadata", "err", err)
			return protocol.ErrUnknownServerError
		}
	}
	b.draft, b.encoded = draft, encoded
	b.count += len(records)
	return nil
}

// recycleEncodeBuffer keeps a buffer for the next records to be encoded, unless it has become large.
func (s *Store) recycleEncodeBuffer(buffer []byte) {
	s.scratch = buffer
	if cap(buffer) > 1<<20 {
		s.scratch = nil
	}
}

// propose commits records decided on base and waits until they are applied.
func (s *Store) propose(base *metadata.Image, records []metadata.Record) error {
	b := &commandBatch{base: base, head: base, encoded: s.scratch[:0]}
	if err := s.addToBatch(b, records, maxEntryBytes); err != nil {
		return err
	}
	s.recycleEncodeBuffer(b.encoded)
	_, err := s.proposeBatch(b)
	return err
}

// proposeBatch commits the records of a batch as one entry, and waits until they are applied. It returns the version of the
// image that contains them.
func (s *Store) proposeBatch(b *commandBatch) (version uint64, err error) {
	s.request.sequence++
	e := entry{controllerEpoch: b.base.ControllerEpoch(), request: s.request}
	// Raft keeps the bytes, so they must not be in a buffer that is used again.
	data := binary.AppendUvarint(e.appendHeader(make([]byte, 0, 64+len(b.encoded))), uint64(b.count))
	data = append(data, b.encoded...)
	if len(data) > maxEntryBytes {
		return 0, errTooLarge
	}
	began := time.Now()
	future := s.raft.Apply(data, 0)
	if err := s.await(future); err != nil {
		return 0, s.proposalError(err)
	}
	s.metrics.commitMs.add(1000*time.Since(began).Seconds(), time.Now())
	switch response := future.Response().(type) {
	case uint64:
		s.proof.note()
		if !s.isAlone() {
			s.tracker.announceCommit(committedEntry{index: future.Index(), term: response})
		}
	case error:
		var code protocol.ErrorCode
		if errors.As(response, &code) {
			return 0, code
		}
		return 0, protocol.ErrUnknownServerError
	}
	return future.Index(), nil
}

// proposalError returns the error for a command whose proposal Raft did not commit. It also notes if this node has lost
// the leadership. Only the deciding goroutine calls it.
func (s *Store) proposalError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		s.leading = false
		return protocol.ErrNotController // the command was not applied
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		s.leading = false
		return protocol.ErrRequestTimedOut // the command may have been applied, or may still be
	}
	s.opts.Logger.Error("the metadata log cannot be written", "err", err)
	return protocol.ErrUnknownServerError
}

// controllerPause is the longest time that the controller may be stalled and still fence brokers for missing heartbeats.
// After a longer stall, Store.renewSessionsAfterPause gives all brokers a fresh session.
const controllerPause = 4 * time.Second

// renewSessionsAfterPause gives all brokers a fresh session if the controller was stalled for longer than controllerPause. The controller
// could not receive heartbeats in that time, so it would otherwise fence healthy brokers.
func (s *Store) renewSessionsAfterPause(pause time.Duration) {
	if pause > controllerPause {
		s.opts.Logger.Warn("the controller was paused, so the sessions of all brokers are renewed", "pause", pause.Round(time.Millisecond).String())
		s.controller.Activate(s.Image())
	}
}

// tick does the controller's periodic work: it fences brokers whose sessions have expired, keeps the defaults of topics current and,
// if balance is true, elects leaders. It returns true if there are further leaders to elect.
func (s *Store) tick(balance bool) (more bool) {
	if !s.leading || s.machine.err() != nil {
		return false
	}
	for !s.isOutOfReach() && s.proposeWithoutCommand(s.controller.FenceStale(s.Image())) {
		// Fence one broker at a time, until no expired session is left.
	}
	if !s.isOutOfReach() { // no report can arrive, so the election would choose blindly
		s.proposeWithoutCommand(s.controller.ElectAfterWait(s.Image()))
	}
	if image := s.Image(); image.Version() != s.defaultsKeptAt {
		if records := s.controller.KeepDefaults(image); len(records) == 0 || s.proposeWithoutCommand(records) {
			s.defaultsKeptAt = image.Version()
		}
	}
	if !balance {
		return false
	}
	records, more := s.controller.ElectUnclean(s.Image())
	s.proposeWithoutCommand(records)
	if !s.opts.NoRebalance {
		records, moreToBalance := s.controller.BalanceLeaders(s.Image())
		s.proposeWithoutCommand(records)
		more = more || moreToBalance
	}
	return more
}

// proposeWithoutCommand proposes records that the controller decided by itself, without a command. It reports whether they were
// applied.
func (s *Store) proposeWithoutCommand(records []metadata.Record) bool {
	if len(records) == 0 || !s.leading {
		return false
	}
	began, before := s.now(), s.Image()
	err := s.propose(before, records)
	if err == nil {
		s.logFencingChanges(before, s.Image())
	}
	if rejected, ok := errors.AsType[*protocol.Error](err); ok { // no client gets this rejection
		s.opts.Logger.Error("a decision of the controller is rejected", "err", rejected)
	}
	s.renewSessionsAfterPause(s.now().Sub(began))
	return err == nil
}
