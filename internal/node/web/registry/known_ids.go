package registry

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

const (
	// trustedFor is how long RemoveKnown accepts known ids without checking the topic for changes. During that time it may
	// accept the id of a version that was permanently deleted through another broker.
	trustedFor = 10 * time.Second
	// glance is the timeout of that periodic check, and so the longest delay for a caller whose ids are all known.
	glance = 200 * time.Millisecond
	// firstSchemaWait is how long RemoveKnown keeps retrying while the registry appears to be empty. Another broker may just
	// have created the topic, and this broker may not know of it yet.
	firstSchemaWait = time.Second
)

// RemoveKnown removes from the set ids every schema id that belongs to a version of the subject, or of the target of its
// alias in the same context, including soft-deleted versions.
// Before it leaves an id in the set, it reads everything that any broker wrote before the call, and returns an
// error if it cannot. If all ids are already known, it succeeds even while the topic has no leader. It is safe for
// concurrent use.
func (s *Store) RemoveKnown(ctx context.Context, subject string, ids map[int32]bool) error {
	return removeKnown(ctx, s, subject, ids, func(schema *Schema) int32 { return int32(schema.ID) })
}

// RemoveKnownGUIDs is like [Store.RemoveKnown], for the GUIDs that records have in their headers.
func (s *Store) RemoveKnownGUIDs(ctx context.Context, subject string, guids map[GUID]bool) error {
	return removeKnown(ctx, s, subject, guids, func(schema *Schema) GUID { return schema.GUID })
}

func removeKnown[ID comparable](ctx context.Context, s *Store, subject string, ids map[ID]bool, idOf func(*Schema) ID) error {
	began := time.Now()
	if last := s.glanced.Load(); (last == nil || began.Sub(*last) > trustedFor) && s.glanced.CompareAndSwap(last, new(began)) {
		brief, cancel := context.WithTimeout(ctx, glance)
		_ = s.readToEnd(brief) // on failure, use the last known State
		cancel()
	}
	if s.IsLoaded() {
		removeKnownSchemaIDs(s, subject, ids, idOf)
	}
	if len(ids) == 0 {
		return nil
	}
	for {
		if err := s.Refresh(ctx); err != nil {
			return err
		}
		if isEmpty := removeKnownSchemaIDs(s, subject, ids, idOf); !isEmpty || time.Since(began) > firstSchemaWait || pace.Sleep(ctx, retryPause) != nil {
			return nil
		}
	}
}

// removeKnownSchemaIDs removes the ids that the current State knows for the subject. It reports whether the default context has
// never had a schema.
func removeKnownSchemaIDs[ID comparable](s *Store, subject string, ids map[ID]bool, idOf func(*Schema) ID) (isEmpty bool) {
	s.mu.RLock()
	versions, isEmpty := s.state.subjects[subject], s.state.idSpaceOf("").maxID == 0
	if target := s.state.followAlias(subject); target != subject && contextOf(target) == contextOf(subject) {
		versions = slices.Concat(versions, s.state.subjects[target])
	}
	s.mu.RUnlock()
	for _, v := range slices.Backward(versions) {
		delete(ids, idOf(v.Schema))
		if len(ids) == 0 {
			break
		}
	}
	return isEmpty
}
