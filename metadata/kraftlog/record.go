package kraftlog

import (
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrCorrupt says that bytes are not what Apache Kafka writes.
var ErrCorrupt = errors.New("corrupt KRaft metadata log")

// ErrNewer reports that the metadata was written by a newer Apache Kafka, in a format that this program does not support.
var ErrNewer = errors.New("KRaft metadata of a newer Apache Kafka")

// Record is a decoded record: one of the records of package metadata, or *Partition, *PartitionChange or *ClearEligible.
// It is nil if the record has nothing that this program keeps.
type Record any

// Partition is the whole state of a partition. Partitions of one topic may come in any order.
type Partition struct {
	TopicID protocol.UUID
	Number  int32
	State   metadata.Partition
}

// PartitionChange is a metadata.PartitionChangeRecord with the fields that only Apache Kafka has. A nil field leaves that
// part of the partition's state unchanged.
type PartitionChange struct {
	metadata.PartitionChangeRecord
	Eligible, LastKnown *[]int32 // see metadata.EligibleReplicas
}

// Apply returns the partition as it is after the change.
func (c *PartitionChange) Apply(p *metadata.Partition) *metadata.Partition {
	next := p.Merge(&c.PartitionChangeRecord)
	if len(next.Directories) != len(next.Replicas) {
		next.Directories = nil // directories are not tracked before metadata.version 3.7
	}
	if c.Eligible == nil && c.LastKnown == nil {
		return next
	}
	var eligible metadata.EligibleReplicas
	if p.Eligible != nil {
		eligible = *p.Eligible
	}
	if c.Eligible != nil {
		eligible.Leaders = *c.Eligible
	}
	if c.LastKnown != nil {
		eligible.LastKnown = *c.LastKnown
	}
	next.Eligible = eligibleOf(eligible)
	return next
}

// ClearEligible empties the [metadata.EligibleReplicas] of the partitions of a topic, or of all topics if Topic is empty. As
// with any other change, the partition epoch of each affected partition increases by one.
type ClearEligible struct{ Topic string }

// Apply returns the partition as it is after the change, or p itself if there was nothing to clear.
func (*ClearEligible) Apply(p *metadata.Partition) *metadata.Partition {
	if p.Eligible == nil {
		return p
	}
	return (&PartitionChange{Eligible: new([]int32), LastKnown: new([]int32)}).Apply(p)
}

// eligibleOf returns nil if both lists are empty, so that most partitions need no memory for them.
func eligibleOf(e metadata.EligibleReplicas) *metadata.EligibleReplicas {
	if len(e.Leaders) == 0 && len(e.LastKnown) == 0 {
		return nil
	}
	return &e
}

// API keys of Apache Kafka's metadata records.
const (
	keyRegisterBroker           = 0
	keyUnregisterBroker         = 1
	keyTopic                    = 2
	keyPartition                = 3
	keyConfig                   = 4
	keyPartitionChange          = 5
	keyFenceBroker              = 7
	keyUnfenceBroker            = 8
	keyRemoveTopic              = 9
	keyDelegationToken          = 10
	keyUserScramCredential      = 11
	keyFeatureLevel             = 12
	keyClientQuota              = 14
	keyProducerIDs              = 15
	keyBrokerRegistrationChange = 17
	keyAccessControlEntry       = 18
	keyRemoveAccessControlEntry = 19
	keyNoOp                     = 20
	keyZkMigration              = 21
	keyRemoveUserScram          = 22
	keyBeginTransaction         = 23
	keyEndTransaction           = 24
	keyAbortTransaction         = 25
	keyRemoveDelegationToken    = 26
	keyRegisterController       = 27
	keyClearElr                 = 28
	keyUnregisterController     = 29
)

// newest maps the API key of a record to the newest version that this program can read. For keys that are not listed, that
// version is 0.
var newest = map[uint64]uint64{keyRegisterBroker: 4, keyPartition: 2, keyPartitionChange: 2, keyBrokerRegistrationChange: 3}

// recordHeader reads the header that precedes the fields of a record.
func (d *decoder) recordHeader() (key, version uint64, err error) {
	frame := uint64(d.Uvarint())
	key, version = uint64(d.Uvarint()), uint64(d.Uvarint())
	if d.failed() || frame != 1 {
		return 0, 0, fmt.Errorf("%w: record frame", ErrCorrupt)
	}
	return key, version, nil
}

func decode(key, version uint64, in *decoder) (Record, error) {
	switch key {
	case keyNoOp, keyZkMigration, keyRegisterController, keyUnregisterController:
		return nil, nil // nothing in them that we keep
	}
	if version > newest[key] {
		return nil, fmt.Errorf("%w: version %d of record type %d", ErrNewer, version, key)
	}
	r, err := decodeFields(key, version, in)
	if err == nil && in.failed() {
		err = fmt.Errorf("%w: record of type %d", ErrCorrupt, key)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

func decodeFields(key, version uint64, in *decoder) (Record, error) {
	switch key {
	case keyRegisterBroker:
		return decodeRegisterBroker(version, in), nil
	case keyUnregisterBroker:
		return &metadata.RemoveBrokerRecord{ID: in.Int32(), Epoch: in.Int64()}, nil
	case keyFenceBroker, keyUnfenceBroker:
		fenced := key == keyFenceBroker
		return &metadata.BrokerChangeRecord{ID: in.Int32(), Epoch: in.Int64(), Fenced: &fenced}, nil
	case keyBrokerRegistrationChange:
		return decodeBrokerChange(in), nil
	case keyTopic:
		return &metadata.TopicRecord{Name: in.string(), ID: in.UUID()}, nil
	case keyRemoveTopic:
		return &metadata.RemoveTopicRecord{ID: in.UUID()}, nil
	case keyPartition:
		return decodePartition(version, in), nil
	case keyPartitionChange:
		return decodePartitionChange(in), nil
	case keyConfig:
		return &metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.ResourceType(in.Int8()), Name: in.string()},
			Name: in.string(), Value: in.nullableString()}, nil
	case keyClientQuota:
		return decodeClientQuota(in)
	case keyProducerIDs:
		return &metadata.ProducerIDsRecord{Broker: in.Int32(), Epoch: in.Int64(), Next: in.Int64()}, nil
	case keyFeatureLevel:
		return &metadata.FeatureRecord{Name: in.string(), Level: in.Int16()}, nil
	case keyClearElr:
		return &ClearEligible{Topic: in.string()}, nil
	}
	return decodeSecurityRecord(key, in)
}

func decodeRegisterBroker(version uint64, in *decoder) Record {
	b := &metadata.BrokerRecord{}
	b.ID = in.Int32()
	if version >= 2 {
		in.Bool() // migrating from ZooKeeper
	}
	b.Incarnation, b.Epoch = in.UUID(), in.Int64()
	for n := in.arrayLength(7); n > 0 && !in.failed(); n-- {
		b.Endpoints = append(b.Endpoints, metadata.Endpoint{Name: in.string(), Host: in.string(), Port: int32(uint16(in.Int16())),
			SecurityProtocol: metadata.SecurityProtocol(in.Int16())})
		in.taggedFields(nil)
	}
	for n := in.arrayLength(6); n > 0 && !in.failed(); n-- {
		b.Features = append(b.Features, metadata.FeatureRange{Name: in.string(), Min: in.Int16(), Max: in.Int16()})
		in.taggedFields(nil)
	}
	if rack := in.nullableString(); rack != nil {
		b.Rack = *rack
	}
	b.Fenced = in.Bool()
	if version >= 1 {
		b.InControlledShutdown = in.Bool()
	}
	in.taggedFields(func(tag uint32, in *decoder) {
		if tag == 0 {
			b.LogDirs = in.uuids()
		}
	})
	return b
}

func decodeBrokerChange(in *decoder) Record {
	r := &metadata.BrokerChangeRecord{ID: in.Int32(), Epoch: in.Int64()}
	// flag reads a field in which 1 sets a flag, -1 removes it, and 0 changes nothing.
	flag := func(in *decoder) *bool {
		v := in.Int8()
		if v == 0 {
			return nil
		}
		set := v > 0
		return &set
	}
	in.taggedFields(func(tag uint32, in *decoder) {
		switch tag {
		case 0:
			r.Fenced = flag(in)
		case 1:
			r.InControlledShutdown = flag(in)
		case 2:
			dirs := in.uuids()
			r.LogDirs = &dirs
		}
	})
	return r
}

func decodePartition(version uint64, in *decoder) Record {
	r := &Partition{Number: in.Int32(), TopicID: in.UUID()}
	p := &r.State
	p.Replicas = in.brokerIDs()
	p.ISR = in.brokerIDs()
	p.Removing = in.brokerIDs()
	p.Adding = in.brokerIDs()
	p.Leader, p.LeaderEpoch, p.PartitionEpoch = in.Int32(), in.Int32(), in.Int32()
	if version >= 1 {
		p.Directories = in.uuids()
	}
	var eligible metadata.EligibleReplicas
	in.taggedFields(func(tag uint32, in *decoder) {
		switch tag {
		case 0:
			p.Recovery = recoveryState(in.Int8())
		case 1:
			eligible.Leaders = in.brokerIDs()
		case 2:
			eligible.LastKnown = in.brokerIDs()
		}
	})
	p.Eligible = eligibleOf(eligible)
	return r
}

func recoveryState(v int8) metadata.LeaderRecoveryState {
	if v == int8(metadata.LeaderRecovering) {
		return metadata.LeaderRecovering
	}
	return metadata.LeaderRecovered
}

func decodePartitionChange(in *decoder) Record {
	r := &PartitionChange{}
	r.Partition, r.TopicID = in.Int32(), in.UUID()
	list := func(in *decoder) *[]int32 {
		ids := in.brokerIDs()
		return &ids
	}
	in.taggedFields(func(tag uint32, in *decoder) {
		switch tag {
		case 0:
			r.ISR = in.brokerIDs()
		case 1:
			leader := in.Int32()
			r.Leader = &leader
		case 2:
			r.Replicas = in.brokerIDs()
		case 3:
			r.Removing = list(in)
		case 4:
			r.Adding = list(in)
		case 5:
			recovery := recoveryState(in.Int8())
			r.Recovery = &recovery
		case 6:
			r.Eligible = list(in)
		case 7:
			r.LastKnown = list(in)
		case 8:
			r.Directories = in.uuids()
		}
	})
	return r
}

func decodeClientQuota(in *decoder) (Record, error) {
	r := &metadata.QuotaRecord{}
	for n := in.arrayLength(3); n > 0 && !in.failed(); n-- {
		kind, name := in.string(), in.nullableString()
		in.taggedFields(nil)
		part := metadata.QuotaName{Set: true}
		if name != nil {
			part.Name = *name
		}
		switch kind {
		case "user":
			r.Entity.User = part
		case "client-id":
			r.Entity.ClientID = part
		case "ip":
			r.Entity.IP = part
		default:
			return nil, fmt.Errorf("%w: quota of a %q", ErrNewer, kind)
		}
	}
	r.Key, r.Value, r.Remove = in.string(), math.Float64frombits(uint64(in.Int64())), in.Bool()
	return r, nil
}

func decodeSecurityRecord(key uint64, in *decoder) (Record, error) {
	switch key {
	case keyUserScramCredential:
		return &metadata.ScramCredentialRecord{ScramCredential: metadata.ScramCredential{User: in.string(), Mechanism: metadata.ScramMechanism(in.Int8()),
			Salt: in.bytes(), StoredKey: in.bytes(), ServerKey: in.bytes(), Iterations: in.Int32()}}, nil
	case keyRemoveUserScram:
		return &metadata.RemoveScramCredentialRecord{ScramDeletion: metadata.ScramDeletion{User: in.string(), Mechanism: metadata.ScramMechanism(in.Int8())}}, nil
	case keyAccessControlEntry:
		return &metadata.ACLRecord{ACL: metadata.ACL{ID: in.UUID(), ResourceType: acl.ResourceType(in.Int8()),
			ResourceName: in.string(), PatternType: acl.PatternType(in.Int8()),
			Principal: in.string(), Host: in.string(), Operation: acl.Operation(in.Int8()), Permission: acl.Permission(in.Int8())}}, nil
	case keyRemoveAccessControlEntry:
		return &metadata.RemoveACLRecord{ID: in.UUID()}, nil
	case keyDelegationToken:
		t := metadata.DelegationToken{Owner: in.string(), Requester: in.string()}
		for n := in.arrayLength(1); n > 0 && !in.failed(); n-- {
			t.Renewers = append(t.Renewers, in.string())
		}
		t.IssueTimestampMs = in.Int64()
		t.MaxTimestampMs = in.Int64()
		t.ExpiryTimestampMs = in.Int64()
		t.ID = in.string()
		return &metadata.DelegationTokenRecord{DelegationToken: t}, nil
	case keyRemoveDelegationToken:
		return &metadata.RemoveDelegationTokenRecord{ID: in.string()}, nil
	}
	return nil, fmt.Errorf("%w: record of type %d", ErrNewer, key)
}
