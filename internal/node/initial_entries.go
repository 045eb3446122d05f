package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/client/apply"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// The brokers of a compose file start at the same time, so a topic may need more of them than have registered.
	initialEntriesTimeout  = 10 * time.Minute
	initialEntriesInterval = time.Second
	// beforeServingTimeout limits how long clients and other brokers wait for the first attempt.
	beforeServingTimeout = 5 * time.Second
	// maxUsedEntries keeps the list of used entries within the 32,767 bytes that Kafka allows for the value of a setting.
	maxUsedEntries = 3600
)

// initialEntry is something that a start creates once: an entry of barnabas.apply.files or of KAFKA_CREATE_TOPICS.
type initialEntry struct {
	name string         // such as "topic orders"; it has no secret
	key  string         // distinguishes it from other entries of that name, or ""
	at   apply.Position // where it is declared
	// look reports whether the entry exists, and whether it is as declared. It is nil for the registry's entries, which need
	// a broker that serves and can be created twice without harm.
	look   func(*metadata.Image) (exists, agrees bool)
	create func(context.Context) error

	isBarrier  bool // it restricts later entries, so they wait for it
	isOptional bool // a rejection is only a warning
	isReported bool // the log has said that the cluster differs from it
}

func (e *initialEntry) id() string { return security.SeedID(e.name + "\n" + e.key) }

// initialEntries creates entries through the metadata store, because the broker's own principal may have no permissions yet.
//
// An entry is created only if it does not exist and is not in the list [metadata.UsedApplyEntriesKey]. It is noted there
// after its creation, so a broker that is killed in between finds that it exists. All brokers may do this at the same time.
type initialEntries struct {
	store  metadata.Store
	logger *slog.Logger
	record func(audit.Event)

	mu       sync.Mutex      // held during an attempt
	pending  []*initialEntry // in the order of creation
	rejected []error
}

// attempt selects what one pass over the pending entries does.
type attempt struct {
	withRegistry  bool
	hasAllBrokers bool // no further broker will register, so too few brokers are a reason to reject a topic
}

// warnOfDifferences logs the entries that a start does not create or change although the cluster differs from them.
func (in *initialEntries) warnOfDifferences() {
	in.mu.Lock()
	defer in.mu.Unlock()
	image := in.store.Image()
	used := in.used()
	var differing []*initialEntry
	for _, e := range in.pending {
		if e.look == nil {
			continue
		}
		if exists, agrees := e.look(image); !agrees && (exists || used[e.id()]) {
			differing = append(differing, e)
		}
	}
	in.report(differing...)
}

// report logs entries from which the cluster differs.
func (in *initialEntries) report(differing ...*initialEntry) {
	for _, e := range differing {
		e.isReported = true
	}
	if len(differing) > 0 {
		in.logger.Warn("the cluster differs from declared entries. A start creates an entry once and never changes it; barnabas apply does",
			"entries", len(differing), "first", differing[0].name, "at", differing[0].at.String())
	}
}

func (in *initialEntries) used() map[string]bool {
	used := map[string]bool{}
	for _, id := range security.UsedSeeds(in.store.Image(), metadata.UsedApplyEntriesKey) {
		used[id] = true
	}
	return used
}

// createBeforeServing makes a first attempt while no client is served. A waiting client could otherwise create a declared
// topic on demand, with other settings. What fails here stays pending.
func (in *initialEntries) createBeforeServing(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, beforeServingTimeout)
	defer cancel()
	in.warnOfDifferences()
	_, _ = in.try(ctx, attempt{})
}

// CreateInitialEntries creates what barnabas.apply.files declares, and returns what the cluster rejects. All brokers must be
// running. A node without other nodes calls it during [Open]; the others do the same in the background.
func (n *Node) CreateInitialEntries(ctx context.Context) error {
	return n.initial.createAll(ctx, attempt{withRegistry: true, hasAllBrokers: true})
}

func (in *initialEntries) createInBackground(ctx context.Context) {
	if err := in.createAll(ctx, attempt{withRegistry: true}); err != nil && ctx.Err() == nil {
		in.logger.Error("cannot create all declared entries; the next start tries again", "err", err)
	}
}

// createAll repeats the attempt until each entry is done or rejected, ctx ends, or initialEntriesTimeout has passed.
func (in *initialEntries) createAll(ctx context.Context, a attempt) error {
	for deadline := time.Now().Add(initialEntriesTimeout); ; {
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		rejected, later := in.try(limited, a)
		cancel()
		if later == nil || time.Now().After(deadline) {
			return errors.Join(rejected, later)
		}
		select {
		case <-ctx.Done():
			return errors.Join(rejected, later)
		case <-time.After(initialEntriesInterval):
		}
	}
}

// try makes one attempt. It returns all rejections so far, and the first error that a later attempt may not get.
func (in *initialEntries) try(ctx context.Context, a attempt) (rejected, later error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.pending) > 0 {
		later = in.tryLocked(ctx, a)
	}
	return errors.Join(in.rejected...), later
}

func (in *initialEntries) tryLocked(ctx context.Context, a attempt) (later error) {
	used := in.used()
	in.pending = slices.DeleteFunc(in.pending, func(e *initialEntry) bool { return used[e.id()] })
	if len(used)+len(in.pending) > maxUsedEntries {
		in.rejected = append(in.rejected, fmt.Errorf("starts can create %d entries in the life of a cluster; use barnabas apply for the rest", maxUsedEntries))
		in.pending = nil
	}
	var done []string
	var changes []audit.Change
	for _, e := range slices.Clone(in.pending) {
		if ctx.Err() != nil {
			later = cmp.Or(later, ctx.Err())
			break
		}
		if e.look == nil && !a.withRegistry {
			break
		}
		created, err := in.createIfMissing(ctx, e)
		if created {
			changes = append(changes, audit.Change{Resource: e.name, What: "create from " + e.at.String()})
		}
		if err == nil {
			done = append(done, e.id())
			continue
		}
		if isPermanent(err, a) {
			in.rejectLocked(e, err)
		} else {
			later = cmp.Or(later, err)
		}
		if e.isBarrier {
			break
		}
	}
	if len(changes) > 0 {
		in.logger.Info("created declared entries", "entries", len(changes), "first", changes[0].Resource)
		in.record(audit.Event{Kind: audit.Administration, Outcome: audit.Succeeded, API: "Apply", Changes: changes})
	}
	if err := security.NoteUsedSeeds(ctx, in.store, metadata.UsedApplyEntriesKey, done); err != nil {
		return err
	}
	return later
}

func (in *initialEntries) createIfMissing(ctx context.Context, e *initialEntry) (created bool, err error) {
	if e.look == nil {
		err = e.create(ctx)
		return err == nil, err
	}
	if exists, agrees := e.look(in.store.Image()); exists {
		if !agrees && !e.isReported { // a client has created a topic on demand while the entry waited for more brokers
			in.report(e)
		}
		return false, nil
	}
	switch err = e.create(ctx); {
	case errors.Is(err, protocol.ErrTopicAlreadyExists): // another broker was faster
		return false, nil
	case err != nil:
		return false, fmt.Errorf("%s: cannot create %s: %w", e.at, e.name, err)
	}
	return true, nil
}

// rejectLocked gives up an entry and, if it is a barrier, those after it.
func (in *initialEntries) rejectLocked(e *initialEntry, err error) {
	i := slices.Index(in.pending, e)
	if e.isBarrier {
		in.pending = in.pending[:i]
	} else {
		in.pending = slices.Delete(in.pending, i, i+1)
	}
	if e.isOptional {
		in.logger.Warn("cannot create a topic of KAFKA_CREATE_TOPICS", "err", err)
	} else {
		in.rejected = append(in.rejected, err)
	}
}

// isPermanent reports whether a later attempt would get the same error.
func isPermanent(err error, a attempt) bool {
	final := []error{protocol.ErrInvalidTopicException, protocol.ErrInvalidConfig, protocol.ErrInvalidRequest, protocol.ErrPolicyViolation,
		protocol.ErrInvalidPartitions, protocol.ErrUnacceptableCredential}
	if a.hasAllBrokers {
		final = append(final, protocol.ErrInvalidReplicationFactor)
	}
	return errors.As(err, new(apply.Problem)) || slices.ContainsFunc(final, func(f error) bool { return errors.Is(err, f) })
}
