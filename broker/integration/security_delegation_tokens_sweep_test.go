package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// keepsOneToken is a store that fails to remove the first token that it is asked to remove.
type keepsOneToken struct {
	metadata.Store
	kept string
}

func (s *keepsOneToken) RemoveDelegationToken(ctx context.Context, id string) error {
	if s.kept == "" {
		s.kept = id
		return errors.New("not now")
	}
	return s.Store.RemoveDelegationToken(ctx, id)
}

// If one expired token cannot be removed, the others are removed nevertheless.
func TestTheSweepGoesOnAfterATokenThatStays(t *testing.T) {
	var store *keepsOneToken
	b, err := fixture.StartWith(t, log.OS{}, func(s metadata.Store) metadata.Store {
		store = &keepsOneToken{Store: s}
		return store
	})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	past := now.Add(-time.Hour).UnixMilli()
	for _, id := range []string{"one", "two", "three"} {
		if err := store.CreateDelegationToken(t.Context(), metadata.DelegationToken{ID: id, Owner: "User:alice", Requester: "User:alice",
			IssueTimestampMs: past - 1, ExpiryTimestampMs: past, MaxTimestampMs: past}); err != nil {
			t.Fatal(err)
		}
	}
	b.Parts().Security.RemoveExpiredTokens(t.Context(), now)
	for token := range b.Metadata.Image().DelegationTokens() {
		if token.ID != store.kept {
			t.Errorf("%s was not removed", token.ID)
		}
	}
	if b.Metadata.Image().DelegationToken(store.kept) == nil {
		t.Error("nothing was kept")
	}
}
