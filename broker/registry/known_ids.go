package registry

import (
	"context"
	"slices"
	"time"
)

const (
	// trustedFor is how long RemoveKnown accepts ids without a look at the topic. So long it may accept the id of a version
	// that was deleted permanently by way of another broker.
	trustedFor = 10 * time.Second
	// glance is how long such a look may delay a caller whose ids are all known.
	glance = 200 * time.Millisecond
	// firstSchemaWait is how long it may take until this broker learns that another one has created the topic.
	firstSchemaWait = time.Second
)

// RemoveKnown removes from a set the ids that versions of a subject have, including softly deleted versions. If ids are left,
// it has read all that was written before the call, on any broker; it returns an error if it could not. Known ids need no
// leader of the topic. Any number of goroutines may call it.
func (s *Store) RemoveKnown(ctx context.Context, subject string, ids map[int32]bool) error {
	began := time.Now()
	if last := s.glanced.Load(); (last == nil || began.Sub(*last) > trustedFor) && s.glanced.CompareAndSwap(last, new(began)) {
		brief, cancel := context.WithTimeout(ctx, glance)
		s.attempt(brief) // if it fails, the last State has to do
		cancel()
	}
	if s.removeKnown(subject, ids); len(ids) == 0 {
		return nil
	}
	for {
		if err := s.Refresh(ctx); err != nil {
			return err
		}
		if isEmpty := s.removeKnown(subject, ids); !isEmpty || time.Since(began) > firstSchemaWait || pause(ctx) != nil {
			return nil
		}
	}
}

// removeKnown looks at the current State. It reports whether that has never had a schema.
func (s *Store) removeKnown(subject string, ids map[int32]bool) (isEmpty bool) {
	s.mu.RLock()
	versions, isEmpty := s.state.subjects[subject], s.state.space("").maxID == 0
	s.mu.RUnlock()
	for _, v := range slices.Backward(versions) {
		if delete(ids, int32(v.Schema.ID)); len(ids) == 0 {
			break
		}
	}
	return isEmpty
}
