package metadata

import (
	"bytes"
	"encoding/base64"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

// replayWith returns the image of a node that has only the given key.
func replayWith(t *testing.T, k keys.Key, records []Record) *Image {
	t.Helper()
	source, err := keys.OpenSource(t.Context(), "", "echo "+base64.StdEncoding.EncodeToString(k.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	stored, err := ParseRecords(AppendRecords(nil, records))
	if err != nil {
		t.Fatal(err)
	}
	d := NewDraft(EmptyImageWith(source))
	for _, r := range stored {
		if err := d.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := d.Finish(1)
	return image
}

func TestSecretsSurviveRotationAndAreNeverStoredInClear(t *testing.T) {
	first, second, keptKey, deletedKey := keys.New(), keys.New(), keys.New(), keys.New()
	kept, deleted, broker := protocol.UUID{1}, protocol.UUID{2}, ConfigResource{BrokerResource, "1"}
	history := []Record{&ConfigRecord{Resource: broker, Name: "early", Value: new("secret from before the key")}}
	decide := func(records ...Record) {
		replayWith(t, first, history).SealSecrets(records)
		history = append(history, records...)
	}
	decide(replayWith(t, first, history).RotationRecords(first, keys.New())...)
	decide(&TopicRecord{"kept", kept}, &TopicKeysRecord{TopicID: kept, Keys: keys.Ring{keptKey}, SealedOnly: true},
		&TopicRecord{"deleted", deleted}, &TopicKeysRecord{TopicID: deleted, Keys: keys.Ring{deletedKey}, SealedOnly: true},
		&ConfigRecord{Resource: broker, Name: "removed", Value: new("secret")},
		&ScramCredentialRecord{ScramCredential{User: "alice", Mechanism: ScramSHA256, ServerKey: []byte("secret"),
			Old: &OldPassword{ServerKey: []byte("old secret"), ExpiryMs: 1}}},
		&ScramCredentialRecord{ScramCredential{User: "bob", Mechanism: ScramSHA256, ServerKey: []byte("secret")}})
	decide(&RemoveTopicRecord{deleted}, &ConfigRecord{Resource: broker, Name: "removed"}, &RemoveScramCredentialRecord{ScramDeletion{"bob", ScramSHA256}})
	beforeRotation := len(history)
	decide(replayWith(t, first, history).RotationRecords(second, keys.New())...)

	// The new key opens nothing of the time before it, and the old key nothing afterwards.
	for end := 2; end <= beforeRotation; end++ {
		if m := replayWith(t, second, history[:end]); m.CheckUnlocked() == nil || m.Topic("deleted").IsEncrypted() {
			t.Errorf("the new key opens the first %d records", end)
		}
	}
	if replayWith(t, first, history).CheckUnlocked() == nil {
		t.Error("the old key still serves")
	}

	// A snapshot does not depend on the keys of the node that writes it.
	snapshot := slices.Collect(replayWith(t, keys.New(), history).Records())
	if !bytes.Equal(AppendRecords(nil, snapshot), AppendRecords(nil, slices.Collect(replayWith(t, second, history).Records()))) {
		t.Error("the snapshots of a locked and an unlocked image differ")
	}
	stored := AppendRecords(nil, slices.Concat(history[1:], snapshot))
	for _, secret := range [][]byte{[]byte("secret"), keptKey.Bytes(), deletedKey.Bytes()} {
		if bytes.Contains(stored, secret) {
			t.Errorf("%q is stored in clear", secret)
		}
	}
	for _, records := range [][]Record{history, snapshot} {
		m := replayWith(t, second, records)
		if m.CheckUnlocked() != nil || m.sealed.count != 3 || m.Topic("kept").Cipher.Ring()[0].ID() != keptKey.ID() || !m.Topic("kept").SealedOnly ||
			len(m.Config(BrokerResource, "1")) != 1 || m.ScramCredential("alice", ScramSHA256) == nil || m.ScramCredential("bob", ScramSHA256) != nil {
			t.Errorf("%+v", m)
		}
		if c := m.ScramCredential("alice", ScramSHA256); c != nil && !c.Old.equal(&OldPassword{ServerKey: []byte("old secret"), ExpiryMs: 1}) {
			t.Errorf("after the rotation, the old password is %+v", c.Old)
		}
	}

	m := replayWith(t, second, history)
	replacing := []Record{&TopicKeysRecord{TopicID: kept, Keys: keys.Ring{keys.New()}, SealedOnly: true}}
	if NewDraft(m).Apply(replacing[0]) == nil {
		t.Error("a topic's key can be stored in clear")
	}
	m.SealSecrets(replacing)
	if NewDraft(m).Apply(replacing[0]) == nil {
		t.Error("a topic can lose a key")
	}
}
