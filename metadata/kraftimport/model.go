package kraftimport

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftlog"
	"github.com/barnabas-broker/barnabas/protocol"
)

// clusterModel collects the state of the cluster while the log is read. Apache Kafka's records may come in an order that is not
// valid for our records, so they are all applied to the model first and converted afterwards.
type clusterModel struct {
	brokers  map[int32]*metadata.Broker
	topics   map[protocol.UUID]*topic
	configs  map[metadata.ConfigResource]map[string]string
	quotas   map[metadata.QuotaEntity]map[string]float64
	scram    map[metadata.ScramDeletion]metadata.ScramCredential
	acls     map[protocol.UUID]metadata.ACL
	tokens   map[string]metadata.DelegationToken
	features map[string]int16
	nextID   int64
}

type topic struct {
	name       string
	partitions map[int32]*metadata.Partition
}

func newModel() *clusterModel {
	return &clusterModel{
		brokers: map[int32]*metadata.Broker{}, topics: map[protocol.UUID]*topic{},
		configs: map[metadata.ConfigResource]map[string]string{}, quotas: map[metadata.QuotaEntity]map[string]float64{},
		scram: map[metadata.ScramDeletion]metadata.ScramCredential{}, acls: map[protocol.UUID]metadata.ACL{},
		tokens: map[string]metadata.DelegationToken{}, features: map[string]int16{},
	}
}

// apply applies one record.
func (m *clusterModel) apply(record kraftlog.Record) error {
	switch r := record.(type) {
	case *metadata.BrokerRecord:
		m.brokers[r.ID] = &r.Broker
	case *metadata.RemoveBrokerRecord:
		delete(m.brokers, r.ID)
	case *metadata.BrokerChangeRecord:
		m.changeBroker(r)
	case *metadata.TopicRecord:
		m.topics[r.ID] = &topic{name: r.Name, partitions: map[int32]*metadata.Partition{}}
	case *metadata.RemoveTopicRecord:
		if t := m.topics[r.ID]; t != nil {
			delete(m.topics, r.ID)
			delete(m.configs, metadata.ConfigResource{Type: metadata.TopicResource, Name: t.name})
		}
	case *kraftlog.Partition:
		t := m.topics[r.TopicID]
		if t == nil || r.Number < 0 {
			return fmt.Errorf("%w: partition %d of unknown topic %s", ErrCorrupt, r.Number, r.TopicID)
		}
		t.partitions[r.Number] = &r.State
	case *kraftlog.PartitionChange:
		t := m.topics[r.TopicID]
		if t == nil || t.partitions[r.Partition] == nil {
			return fmt.Errorf("%w: change of unknown partition %d of topic %s", ErrCorrupt, r.Partition, r.TopicID)
		}
		t.partitions[r.Partition] = r.Apply(t.partitions[r.Partition])
	case *kraftlog.ClearEligible:
		for _, t := range m.topics {
			for n, p := range t.partitions {
				if r.Topic == "" || r.Topic == t.name {
					t.partitions[n] = r.Apply(p)
				}
			}
		}
	case *metadata.ConfigRecord:
		m.setConfig(r)
	case *metadata.QuotaRecord:
		m.setQuota(r)
	case *metadata.ProducerIDsRecord:
		m.nextID = max(m.nextID, r.Next)
	case *metadata.FeatureRecord:
		m.features[r.Name] = r.Level
		if r.Level == 0 {
			delete(m.features, r.Name)
		}
	default:
		return m.applySecurityRecord(record)
	}
	return nil
}

func (m *clusterModel) changeBroker(r *metadata.BrokerChangeRecord) {
	b := m.brokers[r.ID]
	if b == nil {
		return // the broker has already been unregistered
	}
	if r.Fenced != nil {
		b.Fenced = *r.Fenced
	}
	if r.InControlledShutdown != nil {
		b.InControlledShutdown = *r.InControlledShutdown
	}
	if r.LogDirs != nil {
		b.LogDirs = *r.LogDirs
	}
}

func (m *clusterModel) setConfig(r *metadata.ConfigRecord) {
	values := m.configs[r.Resource]
	if r.Value == nil {
		delete(values, r.Name)
		return
	}
	if values == nil {
		values = map[string]string{}
		m.configs[r.Resource] = values
	}
	values[r.Name] = *r.Value
}

func (m *clusterModel) setQuota(r *metadata.QuotaRecord) {
	quotas := m.quotas[r.Entity]
	if r.Remove {
		delete(quotas, r.Key)
		return
	}
	if quotas == nil {
		quotas = map[string]float64{}
		m.quotas[r.Entity] = quotas
	}
	quotas[r.Key] = r.Value
}

func (m *clusterModel) applySecurityRecord(record kraftlog.Record) error {
	switch r := record.(type) {
	case *metadata.ScramCredentialRecord:
		m.scram[metadata.ScramDeletion{User: r.User, Mechanism: r.Mechanism}] = r.ScramCredential
	case *metadata.RemoveScramCredentialRecord:
		delete(m.scram, r.ScramDeletion)
	case *metadata.ACLRecord:
		m.acls[r.ACL.ID] = r.ACL
	case *metadata.RemoveACLRecord:
		delete(m.acls, r.ID)
	case *metadata.DelegationTokenRecord:
		m.tokens[r.ID] = r.DelegationToken
	case *metadata.RemoveDelegationTokenRecord:
		delete(m.tokens, r.ID)
	default:
		return fmt.Errorf("%w: %T", ErrNewer, record)
	}
	return nil
}

// records returns the state as our records, in an order that a metadata.Draft accepts.
func (m *clusterModel) records() []metadata.Record {
	var out []metadata.Record
	for _, name := range slices.Sorted(maps.Keys(m.features)) {
		out = append(out, &metadata.FeatureRecord{Name: name, Level: m.features[name]})
	}
	if m.nextID > 0 {
		out = append(out, &metadata.ProducerIDsRecord{Broker: metadata.NoLeader, Epoch: -1, Next: m.nextID})
	}
	for _, id := range slices.Sorted(maps.Keys(m.brokers)) {
		out = append(out, &metadata.BrokerRecord{Broker: *m.brokers[id]}) // with its epoch: the broker may still run
	}
	out = append(out, m.topicRecords()...)
	resources := slices.SortedFunc(maps.Keys(m.configs), func(a, b metadata.ConfigResource) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
	})
	for _, r := range resources {
		for _, name := range slices.Sorted(maps.Keys(m.configs[r])) {
			value := m.configs[r][name]
			out = append(out, &metadata.ConfigRecord{Resource: r, Name: name, Value: &value})
		}
	}
	for e, quotas := range m.quotas {
		for key, value := range quotas {
			out = append(out, &metadata.QuotaRecord{Entity: e, Key: key, Value: value})
		}
	}
	for _, c := range m.scram {
		out = append(out, &metadata.ScramCredentialRecord{ScramCredential: c})
	}
	for _, a := range m.acls {
		out = append(out, &metadata.ACLRecord{ACL: a})
	}
	for _, t := range m.tokens {
		out = append(out, &metadata.DelegationTokenRecord{DelegationToken: t})
	}
	return out
}

func (m *clusterModel) topicRecords() []metadata.Record {
	var out []metadata.Record
	ids := slices.SortedFunc(maps.Keys(m.topics), func(a, b protocol.UUID) int { return bytes.Compare(a[:], b[:]) })
	for _, id := range ids {
		t := m.topics[id]
		out = append(out, &metadata.TopicRecord{Name: t.name, ID: id})
		r := &metadata.PartitionsRecord{TopicID: id}
		for n := range int32(len(t.partitions)) {
			p := t.partitions[n]
			if p == nil {
				break // Kafka leaves no gaps, and partitions after a gap would be unreachable
			}
			if len(p.ISR) == 0 {
				p.ISR = fallbackISR(p)
			}
			p.Eligible = nil
			r.Partitions = append(r.Partitions, p)
		}
		out = append(out, r)
	}
	return out
}

// fallbackISR returns the ISR for a partition whose ISR is empty, as Apache Kafka's can be with eligible leader replicas (KIP-966).
//
// The result has at most one member, as when our controller fences the last leader. With two, the first one to return would
// be elected even if it had lost its records, and the other would truncate its log. The member is the last leader, which has
// the longest log, unless it has crashed and another replica is still eligible. If no replica is known to have all committed
// records, the ISR stays empty, and the partition waits for an unclean election as it did before.
func fallbackISR(p *metadata.Partition) []int32 {
	e := cmp.Or(p.Eligible, &metadata.EligibleReplicas{})
	for _, id := range slices.Concat(e.LastKnown, e.Leaders) {
		if p.HasReplica(id) && (len(e.Leaders) == 0 || slices.Contains(e.Leaders, id)) {
			return []int32{id}
		}
	}
	if len(p.Replicas) == 1 {
		return p.Replicas
	}
	return nil
}
