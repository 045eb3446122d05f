package metadata_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

const nextLevel = metadata.NewestLevel + 1

type loopback struct{ net.Listener }

func (loopback) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// openNode opens a store that listens on a free port. The first voter of its cluster is at the address founder, or is this node.
func openNode(t *testing.T, opts raftstore.Options, founder string) (store *raftstore.Store, address string, stop func()) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	opts.Network, opts.Address, opts.NoSync = loopback{listener}, listener.Addr().String(), true
	opts.DirectoryID = protocol.UUID{1, 15: byte(opts.NodeID)}
	if founder == "" {
		opts.Votes, founder = true, opts.Address
	}
	opts.Voters = []raftstore.Voter{{NodeID: 1, Address: founder}}
	store, err = raftstore.Open(t.Context(), opts)
	if err != nil {
		listener.Close()
		t.Fatal(err)
	}
	stop = func() {
		store.Close()
		listener.Close()
	}
	t.Cleanup(stop)
	return store, opts.Address, stop
}

// Quotas stand for a record that the next release adds.
func TestRecordAboveTheLevelIsRejectedUntilItIsRaised(t *testing.T) {
	metadata.PlantRecordLevel(t, &metadata.QuotaRecord{}, nextLevel)
	first, second := raftstore.Options{NodeID: 1, Dir: t.TempDir()}, raftstore.Options{NodeID: 2, Dir: t.TempDir()}
	_, _, stop := openNode(t, first, "")
	stop()
	first.NewestLevel = nextLevel
	controller, address, _ := openNode(t, first, "")
	old, _, stop := openNode(t, second, address)

	user := metadata.QuotaEntity{User: metadata.QuotaName{Set: true, Name: "alice"}}
	setQuota := func() error {
		_, err := controller.AlterClientQuotas(t.Context(), []metadata.QuotaAlteration{{
			Entity:  []metadata.QuotaComponent{{Type: "user", Name: new("alice")}},
			Changes: []metadata.QuotaChange{{Key: "producer_byte_rate", Value: 1000}}}}, false)
		return err
	}
	err := setQuota()
	if !errors.Is(err, protocol.ErrUnsupportedVersion) || !strings.Contains(err.Error(), "Quota needs barnabas.metadata.version") {
		t.Fatalf("the record above the level: %v", err)
	}
	if err := old.CreateDelegationToken(t.Context(), metadata.DelegationToken{ID: "later"}); err != nil {
		t.Fatalf("the old node does not go on: %v", err)
	}
	if old.Image().DelegationToken("later") == nil || old.Image().Quotas(user) != nil {
		t.Fatal("the old node lacks the later record, or has the rejected one")
	}

	stop()
	second.NewestLevel = nextLevel
	upgraded, _, _ := openNode(t, second, address)
	raise := []metadata.FeatureUpdate{{Name: metadata.LevelFeature, Level: int16(nextLevel), Upgrade: metadata.FeatureUpgradeOnly}}
	if err := upgraded.CatchUp(t.Context()); err != nil { // the controller has its new address then
		t.Fatal(err)
	}
	if results, err := upgraded.UpdateFeatures(t.Context(), raise, false); err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}
	if err := setQuota(); err != nil {
		t.Fatal(err)
	}
	if err := upgraded.CatchUp(t.Context()); err != nil || upgraded.Image().Quotas(user) == nil {
		t.Errorf("the record has not reached the other node: %v", err)
	}
}

func applyAll(base *metadata.Image, records ...metadata.Record) (*metadata.Image, error) {
	draft := metadata.NewDraft(base)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			return nil, err
		}
	}
	image, _ := draft.Finish(base.Version() + 1)
	return image, nil
}

// Snapshots and the checkpoints in a bucket are made of Image.Records.
func TestRecordsOfAnImageBeginWithItsLevel(t *testing.T) {
	metadata.PlantRecordLevel(t, &metadata.ClusterIDRecord{}, nextLevel)
	newer := metadata.EmptyImage().WithNewestLevel(nextLevel)
	image, err := applyAll(newer, metadata.LevelRecord(nextLevel), &metadata.ClusterIDRecord{ClusterID: "c"})
	if err != nil {
		t.Fatal(err)
	}
	records := slices.Collect(image.Records())
	if _, err := applyAll(newer, records...); err != nil {
		t.Error(err)
	}
	_, err = applyAll(metadata.EmptyImage(), records...)
	if _, ok := errors.AsType[*metadata.UnreadableLevelError](err); !ok {
		t.Errorf("an older program gets %v", err)
	}
	if _, err := applyAll(image, metadata.LevelRecord(metadata.FirstLevel)); err == nil {
		t.Error("the level is lowered")
	}
}

func TestSealedRecordHasTheLevelOfItsContent(t *testing.T) {
	file := t.TempDir() + "/key"
	operatorKey, err := keys.CreateFile(file)
	if err != nil {
		t.Fatal(err)
	}
	source, err := keys.OpenSource(t.Context(), file, "")
	if err != nil {
		t.Fatal(err)
	}
	empty, topic := metadata.EmptyImageWith(source), &metadata.TopicRecord{Name: "t", ID: protocol.UUID{1}}
	image, err := applyAll(empty, append(empty.RotationRecords(operatorKey, keys.New()), topic)...)
	if err != nil {
		t.Fatal(err)
	}
	secret := []metadata.Record{&metadata.TopicKeysRecord{TopicID: topic.ID, Keys: keys.Ring{keys.New()}}}
	metadata.PlantRecordLevel(t, secret[0], nextLevel)
	image.SealSecrets(secret)
	if _, err := applyAll(image, secret...); !errors.Is(err, protocol.ErrUnsupportedVersion) {
		t.Errorf("got %v", err)
	}
}
