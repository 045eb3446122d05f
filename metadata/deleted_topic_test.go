package metadata

import (
	"bytes"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestDeletedTopicSurvivesSnapshotsAndRotations(t *testing.T) {
	first, second, topicKey, id := keys.New(), keys.New(), keys.New(), protocol.UUID{1}
	var history []Record
	operatorKey := first
	// decide returns the image from a snapshot of a node without the key, and compares it with the one from the history.
	decide := func(records ...Record) *Image {
		t.Helper()
		replayWith(t, operatorKey, history).SealSecrets(records)
		history = append(history, records...)
		replayed := replayWith(t, operatorKey, history)
		m := replayWith(t, operatorKey, slices.Collect(replayWith(t, keys.New(), history).Records()))
		if !bytes.Equal(AppendRecords(nil, slices.Collect(m.Records())), AppendRecords(nil, slices.Collect(replayed.Records()))) ||
			m.Size() != replayed.Size() || m.DeletedBytes() != replayed.DeletedBytes() {
			t.Fatalf("after %d records, the snapshot differs from the history", len(history))
		}
		return m
	}
	partitions := &PartitionsRecord{TopicID: id, Partitions: []*Partition{{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}}
	decide(EmptyImage().RotationRecords(first, keys.New())...)
	live := decide(&TopicRecord{Name: "t", ID: id}, &TopicKeysRecord{TopicID: id, Keys: keys.Ring{topicKey}}, &ObjectKeyRecord{TopicID: id, Key: topicKey},
		&ConfigRecord{Resource: ConfigResource{Type: TopicResource, Name: "t"}, Name: RemoteStorageKey, Value: new("true")}, partitions,
		&RemoteLogRecord{PartitionID: PartitionID{TopicID: id}, StartOffset: 5})
	m := decide(&KeepTopicRecord{ID: id}, &RemoveTopicRecord{ID: id}, &TopicRecord{Name: "t", ID: protocol.UUID{2}})
	rotation := m.RotationRecords(second, keys.New())
	history, operatorKey = append(history, rotation...), second
	m = decide()
	if d := m.DeletedTopic(id); !d.IsTiered() || d.RemoteLogs[0].StartOffset != 5 || !d.Topic.IsEncrypted() || m.IsTiered("t") || m.PartitionCount() != 0 {
		t.Errorf("the deleted topic is %+v", d)
	}

	m = decide(&UndeleteTopicRecord{Name: "u", ID: id, LeaderEpoch: 1}, partitions)
	back := m.Topic("u")
	if back.Cipher.Ring()[0].ID() != topicKey.ID() || back.ObjectKey.ID() != topicKey.ID() || back.UndeletedEpoch != 1 || m.DeletedBytes() != 0 {
		t.Errorf("the undeleted topic is %+v", back)
	}
	// A broker that learns of both changes at once keeps the log, and then takes it back under the new name.
	commands := Diff(live, m).ReplicaCommands(1)
	if len(commands) != 2 || commands[0].Topic != "t" || !commands[0].KeepsFiles || commands[1].Topic != "u" || commands[1].UndeletedEpoch != 1 {
		t.Errorf("the commands are %+v", commands)
	}

	decide(&KeepTopicRecord{ID: id}, &RemoveTopicRecord{ID: id})
	deleted := slices.Clone(history)
	for name, end := range map[string]Record{"a purge": &PurgeTopicRecord{ID: id, AwaitsObjectDeletion: true}, "a mirror": &TopicRecord{Name: "v", ID: id}} {
		history = slices.Clone(deleted)
		if m = decide(end); m.sealed.count != 0 || m.KeepsLogsOf(id) || m.DeletedBytes() != 0 {
			t.Errorf("%s has left %d keys and %+v", name, m.sealed.count, m.DeletedTopic(id))
		}
	}
}
