package sharestate

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Versions of record keys in __share_group_state.
const (
	keySnapshot int16 = 0 // the whole state
	keyUpdate   int16 = 1 // the changes since the previous record
)

// record is a key and a value; a nil value is a tombstone.
type record struct {
	key, value []byte
	stamp      coordinator.Stamp
}

func (k Key) append(version int16) []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, 32+len(k.Group)), uint16(version))
	b = protocol.AppendString(b, false, k.Group)
	b = append(b, k.Topic[:]...)
	return binary.BigEndian.AppendUint32(b, uint32(k.Partition))
}

// finishedTag is the tagged field with the number of finished offsets.
const finishedTag = 0

func (s *state) snapshotRecord(k Key, nowMs int64) record {
	be := binary.BigEndian
	v := be.AppendUint32(make([]byte, 2, 64+20*len(s.batches)), uint32(s.snapshotEpoch))
	v = be.AppendUint32(v, uint32(s.epoch))
	v = be.AppendUint32(v, uint32(s.leaderEpoch))
	v = be.AppendUint64(v, uint64(s.startOffset))
	v = be.AppendUint64(v, uint64(s.createdMs))
	v = be.AppendUint64(v, uint64(nowMs))
	return record{k.append(keySnapshot), appendChanges(v, s.batches, s.finished), s.stamp}
}

func (s *state) updateRecord(k Key, u *Update) record {
	be := binary.BigEndian
	v := be.AppendUint32(make([]byte, 2, 32+20*len(u.Batches)), uint32(s.snapshotEpoch))
	v = be.AppendUint32(v, uint32(s.leaderEpoch))
	v = be.AppendUint64(v, uint64(s.startOffset))
	return record{k.append(keyUpdate), appendChanges(v, u.Batches, s.finished), s.stamp}
}

func appendChanges(v []byte, batches []locks.Batch, finished int32) []byte {
	be := binary.BigEndian
	v = protocol.AppendArrayLength(v, true, len(batches))
	for _, b := range batches {
		v = be.AppendUint64(v, uint64(b.First))
		v = be.AppendUint64(v, uint64(b.Last))
		v = append(v, byte(b.State))
		v = be.AppendUint16(v, uint16(b.Deliveries))
		v = append(v, 0)
	}
	if finished < 0 {
		return append(v, 0)
	}
	return be.AppendUint32(append(v, 1, finishedTag, 4), uint32(finished))
}

var errUnknownVersion = errors.New("unknown version of a record of share groups")

func parseKey(b []byte) (k Key, version int16, err error) {
	r := protocol.NewReader(b)
	version = r.Int16()
	if r.Err() == nil && version != keySnapshot && version != keyUpdate {
		return k, version, fmt.Errorf("%w: key %d", errUnknownVersion, version)
	}
	k.Group, k.Topic, k.Partition = string(r.String(false)), r.UUID(), r.Int32()
	return k, version, r.Err()
}

// apply applies a record that was read from the log.
func (m stateTable) apply(keyBytes, value []byte) error {
	k, version, err := parseKey(keyBytes)
	if err != nil {
		return err
	}
	if value == nil {
		delete(m, k)
		return nil
	}
	r := protocol.NewReader(value)
	if v := r.Int16(); v != 0 {
		return fmt.Errorf("%w: value %d", errUnknownVersion, v)
	}
	if version == keySnapshot {
		s := &state{snapshotEpoch: r.Int32(), epoch: r.Int32(), leaderEpoch: r.Int32(), startOffset: r.Int64(), createdMs: r.Int64()}
		r.Int64() // when it was written
		s.batches, s.finished = readChanges(&r)
		if r.Err() == nil {
			m[k] = s
		}
		return r.Err()
	}
	s := m[k]
	if s == nil {
		return nil // an update without a snapshot belongs to a state that was deleted
	}
	r.Int32() // the snapshot epoch
	u := Update{LeaderEpoch: r.Int32(), Write: locks.Write{StartOffset: r.Int64()}}
	u.Batches, u.Finished = readChanges(&r)
	if r.Err() == nil {
		s.applyUpdate(&u)
		s.updates++
	}
	return r.Err()
}

func readChanges(r *protocol.Reader) (batches []locks.Batch, finished int32) {
	finished = -1
	for range r.ArrayLength(true, 20) {
		b := locks.Batch{First: r.Int64(), Last: r.Int64(), State: locks.DeliveryState(r.Int8()), Deliveries: r.Int16()}
		r.SkipTags()
		if r.Err() != nil {
			return nil, -1
		}
		if b.First <= b.Last {
			batches = append(batches, b)
		}
	}
	for n := r.TagCount(); n > 0 && r.Err() == nil; n-- {
		if tag, value := r.Tag(); tag == finishedTag {
			finished = value.Int32()
		}
	}
	return batches, finished
}
