package security

import (
	"context"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Apache Kafka's controllers, and tools that write to ZooKeeper, delete a credential and leave the tokens.
func TestBrokerRevokesTheTokensThatADeletionLeaves(t *testing.T) {
	c, err := config.Load(config.Options{Overrides: []string{"delegation.token.secret.key=a secret of this test"}})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		store, attempts := &metadatatest.FixedStore{Served: metadata.EmptyImage()}, map[string]int{}
		m := New(Options{Config: c, Store: store, Logger: slog.New(slog.DiscardHandler),
			RemoveToken: func(_ context.Context, token *metadata.DelegationToken) error {
				attempts[token.ID]++
				if attempts[token.ID] == 1 {
					return protocol.ErrNotController
				}
				return nil
			}})
		apply := func(records ...metadata.Record) (ended map[string]bool) {
			draft := metadata.NewDraft(store.Served)
			for _, r := range records {
				if err := draft.Apply(r); err != nil {
					t.Fatal(err)
				}
			}
			image, delta := draft.Finish(store.Served.Version() + 1)
			store.Served = image
			return m.Apply(delta, image)
		}
		token := func(id, owner, requester string) metadata.Record {
			return &metadata.DelegationTokenRecord{DelegationToken: metadata.DelegationToken{ID: id, Owner: "User:" + owner, Requester: "User:" + requester}}
		}
		bob := &metadata.ScramCredentialRecord{ScramCredential: metadata.ScramCredential{User: "bob", Mechanism: metadata.ScramSHA512}}
		apply(bob, token("owned", "bob", "admin"), token("created", "carl", "bob"), token("other", "carl", "admin"))
		ended := apply(&metadata.RemoveScramCredentialRecord{ScramDeletion: metadata.ScramDeletion{User: "bob", Mechanism: metadata.ScramSHA512}})
		if !maps.Equal(ended, map[string]bool{"owned": true, "created": true}) {
			t.Errorf("the connections of these tokens end: %v", ended)
		}

		// Neither a new user with the same name nor a renewal brings a token back.
		apply(bob, token("owned", "bob", "admin"))
		for id, want := range map[string]bool{"owned": false, "created": false, "other": true} {
			if _, found := m.findTokenForScram(id, auth.ScramSHA512); found != want || m.tokens.Exists(id) != want {
				t.Errorf("token %s logs in: %t", id, found)
			}
		}

		m.wg.Go(m.removeRevokedTokens)
		time.Sleep(time.Hour)
		m.Close()
		if !maps.Equal(attempts, map[string]int{"owned": 2, "created": 2}) {
			t.Errorf("attempts to remove each token: %v", attempts)
		}
	})
}
