package broker_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ownerDeletingStore deletes the owner of a token just before it stores the token.
type ownerDeletingStore struct {
	metadata.Store
	tokenID *atomic.Value
}

func (s ownerDeletingStore) CreateDelegationToken(ctx context.Context, token metadata.DelegationToken) error {
	s.tokenID.Store(token.ID)
	for _, mechanism := range []metadata.ScramMechanism{1, 2} {
		if _, err := s.AlterUserScramCredentials(ctx, []metadata.ScramDeletion{{User: "carol", Mechanism: mechanism}}, nil); err != nil {
			return err
		}
	}
	return s.Store.CreateDelegationToken(ctx, token)
}

// The deletion of a user ends its tokens, but cannot see one that is stored a moment later.
func TestUserThatIsDeletedDuringItsRequestGetsNoToken(t *testing.T) {
	var stored atomic.Value
	wrap := func(s metadata.Store) metadata.Store { return ownerDeletingStore{s, &stored} }
	b, err := fixture.StartWith(t, nil, wrap, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	if err != nil {
		t.Fatal(err)
	}
	logIn := func(m sasl.Mechanism) *kgo.Client {
		c, err := kgo.NewClient(kgo.SeedBrokers(b.Addresses()["SASL_PLAINTEXT"]), kgo.SASL(m))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	fixture.SetSCRAM(t, logIn(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()), "carol", "first")
	resp := fixture.CreateToken(t, logIn(scram.Auth{User: "carol", Pass: "first"}.AsSha512Mechanism()), "", -1)
	if code := protocol.ErrorCode(resp.ErrorCode); code != protocol.ErrDelegationTokenRequestNotAllowed || len(resp.HMAC) > 0 {
		t.Errorf("the principal gets %v, and a secret of %d bytes", code, len(resp.HMAC))
	}
	if tokenID, _ := stored.Load().(string); tokenID == "" || b.Metadata.Image().DelegationToken(tokenID) != nil {
		t.Errorf("the token %q was never stored, or is still there", tokenID)
	}
}
