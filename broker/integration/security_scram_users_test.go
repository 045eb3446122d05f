package integration

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func scramClient(t *testing.T, b *brokertest.Broker, user, password string) *kgo.Client {
	return fixture.SASLClient(t, b, scram.Auth{User: user, Pass: password}.AsSha512Mechanism())
}

func TestInitialUsersExistBeforeFirstConnection(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(file, []byte("# more of them\nSCRAM-SHA-512=[name=bob,password=b]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t,
		fixture.SASLOptions("SASL_PLAINTEXT", "barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=first];SCRAM-SHA-256=[name=alice,password=other]",
			"barnabas.scram.users.file="+file)...)
	alice := scramClient(t, b, "alice", "first")
	if err := fixture.TryCreateTopic(t, alice, "alices"); err != nil {
		t.Fatal(err)
	}
	if err := fixture.TryCreateTopic(t, scramClient(t, b, "bob", "b"), "bobs"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatal(err)
	}
	// A changed password stays in force after a restart.
	fixture.SetSCRAM(t, alice, "alice", "second")
	b.Restart()
	if err := fixture.TryCreateTopic(t, scramClient(t, b, "alice", "second"), "more"); err != nil {
		t.Fatal(err)
	}
	if err := fixture.TryCreateTopic(t, scramClient(t, b, "alice", "first"), "none"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Fatal(err)
	}
}

// strugglingStore is a store that fails the first attempts to write credentials.
type strugglingStore struct {
	metadata.Store
	errs  []error
	first bool // the first attempt has its effect, although it returns an error
	asked int
}

func (s *strugglingStore) AlterUserScramCredentials(ctx context.Context, d []metadata.ScramDeletion,
	u []metadata.ScramUpsertion) ([]metadata.UserResult, error) {
	s.asked++
	if len(s.errs) == 0 {
		return s.Store.AlterUserScramCredentials(ctx, d, u)
	}
	err := s.errs[0]
	s.errs = s.errs[1:]
	if s.first {
		s.Store.AlterUserScramCredentials(ctx, d, u)
	}
	return nil, err
}

func TestTheFirstUsersAreTriedAgain(t *testing.T) {
	for _, tt := range []struct {
		name  string
		store *strugglingStore
		asked int
		fails bool
	}{
		{"no controller for a while", &strugglingStore{errs: []error{protocol.ErrNotController, protocol.ErrRequestTimedOut, protocol.ErrNotController}}, 4, false},
		{"the change was applied but its response was lost", &strugglingStore{errs: []error{protocol.ErrRequestTimedOut}, first: true}, 1, false},
		{"something else", &strugglingStore{errs: []error{protocol.ErrUnacceptableCredential}}, 1, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b, err := fixture.StartWith(t, log.OS{}, func(s metadata.Store) metadata.Store {
				tt.store.Store = s
				return tt.store
			}, "barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=first]")
			if tt.fails != (err != nil) || tt.store.asked != tt.asked {
				t.Fatalf("asked %d times, %v", tt.store.asked, err)
			}
			if err == nil && b.Metadata.Image().ScramCredential("alice", metadata.ScramMechanism(auth.ScramSHA512)) == nil {
				t.Error("she is not there")
			}
		})
	}
}

func hasSCRAM(store metadata.Store, user string) bool {
	return store.Image().ScramCredential(user, metadata.ScramSHA512) != nil
}

func TestDeletedFirstUserStaysDeleted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	brokers := brokertest.StartCluster(t, 3, "barnabas.scram.users=SCRAM-SHA-512=[name=admin,password=first]", "barnabas.audit.log.file="+path)
	creations := func() int {
		return len(slices.DeleteFunc(fixture.AuditEvents(t, path), func(e audit.Event) bool {
			return len(e.Changes) == 0 || e.Changes[0] != audit.Change{Resource: "User:admin", What: "create SCRAM-SHA-512 from barnabas.scram.users"}
		}))
	}
	first := creations()
	if first == 0 {
		t.Error("the creation is not in the audit record")
	}
	client := kadm.NewClient(fixture.NewClient(t, brokers[0]))
	if done, err := client.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "admin", Mechanism: kadm.ScramSha512}}, nil); err != nil || done.Error() != nil {
		t.Fatal(err, done)
	}
	// A client cannot remove the note, neither by name nor by replacing all cluster-wide settings.
	done, err := client.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: metadata.UsedScramSeedsKey}})
	if err != nil || !errors.Is(done[0].Err, kerr.InvalidRequest) {
		t.Errorf("deleting the note: %v, %+v", err, done)
	}
	done, err = client.AlterBrokerConfigsState(t.Context(), []kadm.AlterConfig{{Name: metadata.UsedScramSeedsKey, Value: new("v1")}})
	if err != nil || !errors.Is(done[0].Err, kerr.InvalidRequest) {
		t.Errorf("replacing the note: %v, %+v", err, done)
	}
	done, err = client.AlterBrokerConfigsState(t.Context(), []kadm.AlterConfig{{Name: "log.retention.ms", Value: new("60000")}})
	if err != nil || done[0].Err != nil {
		t.Fatal(err, done)
	}
	brokers[2].Restart()
	if hasSCRAM(inspect.Store(brokers[2]), "admin") || creations() != first {
		t.Error("the restart has created the user again")
	}
}

func TestSeedsInExistingCluster(t *testing.T) {
	for _, tt := range []struct {
		name, existing, note string
		created              bool
	}{
		{"new cluster", "", "", true},
		{"administrator exists", "admin", "", true},
		{"administrator was deleted before the note existed", "ops", "", false},
		{"new name after a lock-out", "ops", "v1,another", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b, err := fixture.StartWith(t, log.OS{}, func(s metadata.Store) metadata.Store {
				if tt.existing != "" {
					s.AlterUserScramCredentials(t.Context(), nil, []metadata.ScramUpsertion{{User: tt.existing, Mechanism: metadata.ScramSHA512,
						Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 64)}})
				}
				if tt.note != "" {
					s.IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
						Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
						Changes:  []metadata.ConfigChange{{Name: metadata.UsedScramSeedsKey, Value: &tt.note}}}}})
				}
				return s
			}, "barnabas.scram.users=SCRAM-SHA-512=[name=admin,password=first]")
			if err != nil {
				t.Fatal(err)
			}
			if got := hasSCRAM(b.Metadata, "admin"); got != tt.created {
				t.Errorf("admin exists: %t", got)
			}
			want := cmp.Or(tt.note, "v1") + ",jZww-HGY"
			if note := b.Metadata.Image().Config(metadata.BrokerResource, "")[metadata.UsedScramSeedsKey]; note != want {
				t.Errorf("the note is %q, not %q", note, want)
			}
		})
	}
}
