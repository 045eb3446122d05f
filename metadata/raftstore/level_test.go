package raftstore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const nextLevel = metadata.NewestLevel + 1

// setLevel returns the controller's response. It asks again after a timeout, which a change of the leader can cause.
func setLevel(t *testing.T, s *Store, level metadata.Level, kind metadata.FeatureUpgrade) error {
	t.Helper()
	update := []metadata.FeatureUpdate{{Name: metadata.LevelFeature, Level: int16(level), Upgrade: kind}}
	var results []metadata.FeatureResult
	testkit.Eventually(t, "a response to the update", func() bool {
		var err error
		results, err = s.UpdateFeatures(t.Context(), update, false)
		return err == nil
	})
	return results[0].Err
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want %q", err, want)
	}
}

func awaitFailure(t *testing.T, s *Store) error {
	t.Helper()
	select {
	case err := <-s.Failed():
		return err
	case <-time.After(time.Minute):
		return errors.New("the store goes on")
	}
}

func TestLevelOfANewCluster(t *testing.T) {
	topic := &metadata.TopicRecord{Name: "t", ID: protocol.UUID{1}}
	for _, tt := range []struct {
		name    string
		initial []metadata.Record
		want    metadata.Level
	}{
		{"empty", nil, nextLevel + 1},
		{"imported", []metadata.Record{topic}, metadata.FirstLevel},
		{"restored", []metadata.Record{metadata.LevelRecord(nextLevel), topic}, nextLevel},
	} {
		opts := testOptions(t, t.TempDir())
		opts.NewestLevel, opts.NoSync = nextLevel+1, true
		opts.Initial = func() ([]metadata.Record, error) { return tt.initial, nil }
		if got := open(t, opts).Image().Feature(metadata.LevelFeature); got != int16(tt.want) {
			t.Errorf("%s: level %d, want %d", tt.name, got, tt.want)
		}
	}
}

// None of the nodes has a broker.
func TestRaisingTheLevelNeedsAllNodes(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	stores := openAll(t, network, opts)
	restart := func(node int, newest metadata.Level) (err error) {
		stopNode(stores[node])
		opts[node].NewestLevel = newest
		reopened, err := openNode(t, network, opts[node])
		if err == nil {
			stores[node] = reopened
		}
		return err
	}
	// A busy machine can make any node miss the query, so the update is retried until it has the expected result.
	raise := func(want string) {
		t.Helper()
		testkit.Eventually(t, "the result "+want, func() bool {
			err := setLevel(t, stores[0], nextLevel, metadata.FeatureUpgradeOnly)
			if err == nil && want != "" {
				t.Fatalf("the level is raised, want %q", want)
			}
			return err == nil || (want != "" && strings.Contains(err.Error(), want))
		})
	}
	for node := range 2 {
		if err := restart(node, nextLevel); err != nil {
			t.Fatal(err)
		}
	}
	raise("Node 3 can read the levels up to")
	stopNode(stores[2])
	raise("Node 3 does not respond")
	if err := restart(2, nextLevel); err != nil {
		t.Fatal(err)
	}
	raise("")
	expectError(t, setLevel(t, stores[1], metadata.NewestLevel, metadata.FeatureUnsafeDowngrade), "cannot be lowered")

	const reason = "this version of Barnabas can read the levels up to"
	err := restart(2, metadata.NewestLevel)
	if err == nil {
		err = awaitFailure(t, stores[2])
	}
	expectError(t, err, reason)

	joining := opts[2]
	joining.NodeID, joining.Dir, joining.DirectoryID, joining.Address = 4, t.TempDir(), protocol.UUID{4}, "node-4:1"
	_, err = openNode(t, network, joining)
	expectError(t, err, reason)
	if members := stores[0].servers(); len(members) != 3 {
		t.Errorf("the members are %v", members)
	}
}

func TestRegisteredBrokerThatHasNotJoinedPreventsRaising(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	opts.NewestLevel = nextLevel
	opts.Initial = func() ([]metadata.Record, error) {
		return []metadata.Record{&metadata.BrokerRecord{Broker: metadata.Broker{ID: 2}}}, nil
	}
	expectError(t, setLevel(t, open(t, opts), nextLevel, metadata.FeatureUpgradeOnly), "Broker 2 has not joined")
}

func TestOlderProgramSaysWhyItCannotStart(t *testing.T) {
	for name, hasSnapshot := range map[string]bool{"log": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			opts := testOptions(t, t.TempDir())
			opts.NewestLevel = nextLevel
			s := open(t, opts)
			if hasSnapshot {
				if err := s.Raft().Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
			}
			s.Close()
			_, err := Open(t.Context(), testOptions(t, opts.Dir))
			if _, ok := errors.AsType[*metadata.UnreadableLevelError](err); !ok {
				t.Errorf("got %v", err)
			}
			open(t, opts) // the attempt has damaged nothing
		})
	}
}

func TestEntryThatCannotBeAppliedFailsTheStore(t *testing.T) {
	s := open(t, testOptions(t, t.TempDir()))
	e := entry{controllerEpoch: s.Image().ControllerEpoch(), request: requestID{node: 9, incarnation: 9, sequence: 1}}
	oneRecordOfType127 := []byte{1, 127, 0, 0}
	if err := s.Raft().Apply(append(e.appendHeader(nil), oneRecordOfType127...), 0).Error(); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-s.Failed():
		expectError(t, err, "type 127")
	default:
		t.Error("the store goes on with frozen metadata")
	}
}

func TestCredentialHasItsTimeAfterARestart(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	opts := testOptions(t, t.TempDir())
	opts.Controller.Now = func() time.Time { return now }
	s := open(t, opts)
	results, err := s.AlterUserScramCredentials(t.Context(), nil, []metadata.ScramUpsertion{{User: "alice",
		Mechanism: metadata.ScramSHA256, Iterations: 4096, Salt: make([]byte, 16), SaltedPassword: make([]byte, 32)}})
	if err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}
	s.Close()
	if got := open(t, opts).Image().ScramCredential("alice", metadata.ScramSHA256).SetTime(); !got.Equal(now) {
		t.Errorf("got %v, want %v", got, now)
	}
}
