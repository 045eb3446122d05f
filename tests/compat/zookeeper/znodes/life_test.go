//go:build long

package znodes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// live makes and changes one of everything that ZooKeeper keeps. It returns when all is done that takes time.
func live(ctx context.Context, brokers []*cluster.Node) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Addr, brokers[1].Addr), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	l := &life{ctx: ctx, client: client, admin: kadm.NewClient(client)}
	l.err = testkit.Poll(ctx, "both brokers", func() bool {
		m, err := l.admin.ListBrokers(ctx)
		return err == nil && len(m) == 2
	})
	l.topics()
	l.settings()
	l.acls()
	l.quotas()
	l.users()
	l.token(fmt.Sprintf("127.0.0.1:%d", brokers[0].Options.SASLPort))
	l.producer()
	return l.err
}

// life runs the steps until one fails.
type life struct {
	ctx    context.Context
	client *kgo.Client
	admin  *kadm.Client
	err    error
}

func (l *life) note(what string, err error) {
	if l.err == nil && err != nil {
		l.err = fmt.Errorf("%s: %w", what, err)
	}
}

// request sends a request; errorOf finds the first error in the response.
func request[T kmsg.Response](l *life, what string, r kmsg.Request, errorOf func(T) int16) {
	if l.err != nil {
		return
	}
	response, err := l.client.Request(l.ctx, r)
	if err == nil {
		err = kerr.ErrorForCode(errorOf(response.(T)))
	}
	l.note(what, err)
}

func (l *life) create(name string, configs map[string]string, replicas ...[]int32) {
	r := kmsg.NewPtrCreateTopicsRequest()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, -1, -1
	for i, brokers := range replicas {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: brokers})
	}
	for key, value := range configs {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	r.Topics = append(r.Topics, t)
	request(l, "create "+name, r, func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode })
}

func (l *life) topics() {
	l.create("orders", map[string]string{"retention.ms": "86400000"}, []int32{1, 2}, []int32{2, 1}, []int32{1, 2})
	l.create("moved", nil, []int32{1})
	l.create("temporary", map[string]string{"cleanup.policy": "compact"}, []int32{1, 2}, []int32{2, 1})
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.TimeoutMillis = 30_000
	grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 4,
		Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{2, 1}}}}}
	request(l, "add a partition", grow, func(r *kmsg.CreatePartitionsResponse) int16 { return r.Topics[0].ErrorCode })
	reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	reassign.TimeoutMillis = 30_000
	reassign.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "moved",
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{2}}}}}
	request(l, "reassign", reassign, func(r *kmsg.AlterPartitionAssignmentsResponse) int16 {
		if r.ErrorCode != 0 {
			return r.ErrorCode
		}
		return r.Topics[0].Partitions[0].ErrorCode
	})
	if l.err != nil {
		return
	}
	l.err = testkit.Poll(l.ctx, "the reassignment", func() bool {
		list, err := l.admin.ListPartitionReassignments(l.ctx, nil)
		topics, err2 := l.admin.ListTopics(l.ctx, "moved")
		return err == nil && err2 == nil && len(list) == 0 && topics["moved"].Partitions[0].Leader == 2
	})
	if l.err != nil {
		return
	}
	deleted, err := l.admin.DeleteTopics(l.ctx, "temporary")
	l.note("delete", errors.Join(err, deleted.Error()))
}

func (l *life) settings() {
	alter := func(kind kmsg.ConfigResourceType, name, key, value string) {
		r := kmsg.NewPtrIncrementalAlterConfigsRequest()
		c := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value}
		if value == "" {
			c.Op, c.Value = kmsg.IncrementalAlterConfigOpDelete, nil
		}
		r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind,
			ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{c}}}
		request(l, "alter "+key, r, func(r *kmsg.IncrementalAlterConfigsResponse) int16 { return r.Resources[0].ErrorCode })
	}
	alter(kmsg.ConfigResourceTypeTopic, "orders", "max.message.bytes", "100000")
	alter(kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "")
	alter(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms", "1000000")
	alter(kmsg.ConfigResourceTypeBroker, "1", "log.cleaner.threads", "2")
	alter(kmsg.ConfigResourceTypeBroker, "1", "log.cleaner.threads", "")
}

func (l *life) acls() {
	add := func(kind kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType, principal string, operation kmsg.ACLOperation) {
		r := kmsg.NewPtrCreateACLsRequest()
		r.Creations = []kmsg.CreateACLsRequestCreation{{ResourceType: kind, ResourceName: name, ResourcePatternType: pattern, Principal: principal, Host: "*",
			Operation: operation, PermissionType: kmsg.ACLPermissionTypeAllow}}
		request(l, "add an ACL", r, func(r *kmsg.CreateACLsResponse) int16 { return r.Results[0].ErrorCode })
	}
	add(kmsg.ACLResourceTypeTopic, "orders", kmsg.ACLResourcePatternTypeLiteral, "User:bob", kmsg.ACLOperationRead)
	add(kmsg.ACLResourceTypeTopic, "orders", kmsg.ACLResourcePatternTypeLiteral, "User:alice", kmsg.ACLOperationDescribeConfigs)
	add(kmsg.ACLResourceTypeGroup, "app", kmsg.ACLResourcePatternTypePrefixed, "User:bob", kmsg.ACLOperationRead)
	add(kmsg.ACLResourceTypeCluster, "kafka-cluster", kmsg.ACLResourcePatternTypeLiteral, "User:bob", kmsg.ACLOperationIdempotentWrite)
	add(kmsg.ACLResourceTypeTransactionalId, "*", kmsg.ACLResourcePatternTypeLiteral, "User:bob", kmsg.ACLOperationAll)
	name := "app"
	r := kmsg.NewPtrDeleteACLsRequest()
	r.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeGroup,
		ResourceName: &name, ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}
	request(l, "remove an ACL", r, func(r *kmsg.DeleteACLsResponse) int16 { return r.Results[0].ErrorCode })
}

func (l *life) quotas() {
	alter := func(key string, value float64, entity ...string) {
		r := kmsg.NewPtrAlterClientQuotasRequest()
		e := kmsg.NewAlterClientQuotasRequestEntry()
		for i := 0; i < len(entity); i += 2 {
			part := kmsg.AlterClientQuotasRequestEntryEntity{Type: entity[i]}
			if name := entity[i+1]; name != "" {
				part.Name = &name
			}
			e.Entity = append(e.Entity, part)
		}
		e.Ops = []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value, Remove: value == 0}}
		r.Entries = append(r.Entries, e)
		request(l, "alter a quota", r, func(r *kmsg.AlterClientQuotasResponse) int16 { return r.Entries[0].ErrorCode })
	}
	alter("producer_byte_rate", 5000, "user", "al ice")
	alter("request_percentage", 12.5, "user", "al ice", "client-id", "app+1")
	alter("consumer_byte_rate", 7000, "client-id", "")
	alter("controller_mutation_rate", 3, "user", "", "client-id", "x")
	alter("connection_creation_rate", 10, "ip", "10.0.0.1")
	alter("producer_byte_rate", 1000, "client-id", "gone")
	alter("producer_byte_rate", 0, "client-id", "gone")
}

func (l *life) users() {
	alter := func(upsert []kadm.UpsertSCRAM, remove []kadm.DeleteSCRAM) {
		if l.err != nil {
			return
		}
		altered, err := l.admin.AlterUserSCRAMs(l.ctx, remove, upsert)
		l.note("alter a user", errors.Join(err, altered.Error()))
	}
	alter([]kadm.UpsertSCRAM{{User: "al ice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"},
		{User: "gone", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"}}, nil)
	alter(nil, []kadm.DeleteSCRAM{{User: "gone", Mechanism: kadm.ScramSha512}})
}

// token creates a delegation token, which requires an authenticated user.
func (l *life) token(address string) {
	if l.err != nil {
		return
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.SASL(plain.Auth{User: "adminplain", Pass: "admin-secret"}.AsMechanism()))
	if err != nil {
		l.err = err
		return
	}
	defer client.Close()
	create := func() (hmac []byte) {
		r := kmsg.NewPtrCreateDelegationTokenRequest()
		r.MaxLifetimeMillis = 3_600_000
		r.Renewers = []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "User", PrincipalName: "b b"}}
		response, err := r.RequestWith(l.ctx, client)
		if err == nil {
			hmac, err = response.HMAC, kerr.ErrorForCode(response.ErrorCode)
		}
		l.note("create a token", err)
		return hmac
	}
	create()
	expire := kmsg.NewPtrExpireDelegationTokenRequest()
	expire.HMAC, expire.ExpiryPeriodMillis = create(), -1
	expired, err := expire.RequestWith(l.ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(expired.ErrorCode)
	}
	l.note("expire a token", err)
}

// producer makes the broker reserve producer ids.
func (l *life) producer() {
	request(l, "begin to produce", kmsg.NewPtrInitProducerIDRequest(), func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
}
