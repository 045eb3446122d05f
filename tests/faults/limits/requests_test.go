//go:build peers

package limits

import (
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	prefix      = "shop." // the user has all permissions on the names that begin with it
	sharedTopic = prefix + "orders"
	listSetting = "follower.replication.throttled.replicas"
)

// conversation is what the requests of one case have in common: their names, and the ids that the broker has handed out.
type conversation struct {
	variant string
	names   map[string]string        // by kind; see kindOf
	learned map[string]reflect.Value // by the name of the field
}

func newConversation(number int, variant string, topicID [16]byte) *conversation {
	c := &conversation{variant: variant, names: map[string]string{"topic": sharedTopic},
		learned: map[string]reflect.Value{"TopicID": reflect.ValueOf(topicID)}}
	for _, kind := range []string{"group", "transaction", "member", "instance", "new", "other"} {
		c.names[kind] = fmt.Sprintf("%s%s%d", prefix, kind, number)
	}
	return c
}

// kindOf says what a string field names.
func kindOf(field string) string {
	switch field {
	case "Group", "GroupID", "Groups", "GroupIDs":
		return "group"
	case "TransactionID", "TransactionalID", "TransactionalIDs":
		return "transaction"
	case "MemberID":
		return "member"
	case "InstanceID":
		return "instance"
	case "Topic", "TopicNames", "SubscribedTopicNames", "SourceTopics", "ResourceName":
		return "topic"
	}
	return "other"
}

// numbers are the values of the numeric fields for which the default is not valid.
var numbers = map[string]int64{
	"Acks": -1, "TimeoutMillis": 60_000, "SessionTimeoutMillis": 1_800_000, "RebalanceTimeoutMillis": 1_800_000,
	"TransactionTimeoutMillis": 900_000, "NumPartitions": 1, "ReplicationFactor": 1, "Count": 2, "Replicas": 1,
	"ResourceType": 2, "ResourceTypes": 2, "ResourcePatternType": 3, "Operation": 3, "PermissionType": 3, "Mechanism": 1,
	"Iterations": 4096, "MaxBytes": 1 << 20, "PartitionMaxBytes": 1 << 20, "MaxRecords": 1, "BatchSize": 1,
	"AcknowledgeTypes": 1, "ReplicaID": -1, "SessionEpoch": -1, "MaxNumOffsets": 1, "NodeType": 1, "Port": 80,
	"RenewTimeMillis": 60_000, "MaxLifetimeMillis": -1, "BrokerID": 99, "ControllerID": 99, "VoterID": 99,
}

// fill gives each field below v a plain value, and each list one element.
func (c *conversation) fill(v reflect.Value, field string) {
	if known, ok := c.learned[field]; ok && known.Type() == v.Type() {
		v.Set(known)
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
			d.Default()
		}
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name != "Version" && name != "UnknownTags" {
				c.fill(v.Field(i), name)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		c.fill(v.Elem(), field)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(make([]byte, 32))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		c.fill(v.Index(0), field)
	case reflect.String:
		v.SetString(c.names[kindOf(field)])
	default:
		if n, ok := numbers[field]; ok {
			v.Set(reflect.ValueOf(n).Convert(v.Type()))
		}
	}
}

// learn keeps the ids of a successful response for the next requests.
func (c *conversation) learn(resp kmsg.Response) {
	v := reflect.ValueOf(resp).Elem()
	for _, field := range []string{"Generation", "MemberEpoch", "ProducerID", "ProducerEpoch", "HMAC", "ClientInstanceID", "SubscriptionID"} {
		if f := v.FieldByName(field); f.IsValid() {
			c.learned[field] = f
		}
	}
	switch r := resp.(type) {
	case *kmsg.JoinGroupResponse:
		c.names["member"] = r.MemberID
	case *kmsg.CreateTopicsResponse:
		c.names["topic"], c.learned["TopicID"] = r.Topics[0].Topic, reflect.ValueOf(r.Topics[0].TopicID)
	case *kmsg.ShareFetchResponse:
		c.learned["ShareSessionEpoch"] = reflect.ValueOf(int32(1))
	}
}

// script has the requests that go before an API's request, so that it finds what it names, and those that go after it, so
// that what it has brought is stored.
type script struct {
	variant       string
	before, after []kmsg.Key
}

func scriptsOf(key kmsg.Key) []script {
	before := func(keys ...kmsg.Key) []script { return []script{{before: keys}} }
	endTxn := []kmsg.Key{kmsg.EndTxn}
	switch key {
	case kmsg.JoinGroup:
		sync := []kmsg.Key{kmsg.SyncGroup}
		return []script{{after: sync}, {"mixed", []kmsg.Key{kmsg.ConsumerGroupHeartbeat}, sync}}
	case kmsg.SyncGroup:
		return before(kmsg.JoinGroup)
	case kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.DescribeGroups:
		return before(kmsg.JoinGroup, kmsg.SyncGroup)
	case kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.DeleteGroups:
		return before(kmsg.OffsetCommit)
	case kmsg.ConsumerGroupHeartbeat:
		return []script{{}, {"again", []kmsg.Key{key}, nil}, {"mixed", []kmsg.Key{kmsg.JoinGroup, kmsg.SyncGroup}, nil}}
	case kmsg.ShareGroupHeartbeat, kmsg.StreamsGroupHeartbeat:
		return []script{{}, {"again", []kmsg.Key{key}, nil}}
	case kmsg.ConsumerGroupDescribe:
		return before(kmsg.ConsumerGroupHeartbeat)
	case kmsg.ShareGroupDescribe, kmsg.ShareFetch:
		return before(kmsg.ShareGroupHeartbeat)
	case kmsg.ShareAcknowledge:
		return before(kmsg.AlterShareGroupOffsets, kmsg.ShareGroupHeartbeat, kmsg.ShareFetch)
	case kmsg.DescribeShareGroupOffsets, kmsg.DeleteShareGroupOffsets:
		return before(kmsg.AlterShareGroupOffsets)
	case kmsg.ReadShareGroupState, kmsg.WriteShareGroupState, kmsg.DeleteShareGroupState, kmsg.ReadShareGroupStateSummary:
		return before(kmsg.InitializeShareGroupState)
	case kmsg.StreamsGroupDescribe, kmsg.StreamsGroupTopologyDescriptionUpdate:
		return before(kmsg.StreamsGroupHeartbeat)
	case kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn:
		return []script{{before: []kmsg.Key{kmsg.InitProducerID}, after: endTxn}}
	case kmsg.TxnOffsetCommit:
		return []script{{before: []kmsg.Key{kmsg.InitProducerID, kmsg.AddOffsetsToTxn}, after: endTxn}}
	case kmsg.EndTxn, kmsg.DescribeTransactions:
		return before(kmsg.InitProducerID, kmsg.AddOffsetsToTxn)
	case kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.DeleteRecords:
		return before(kmsg.CreateTopics)
	case kmsg.AlterConfigs, kmsg.DescribeConfigs:
		return []script{{before: []kmsg.Key{kmsg.CreateTopics}}, {variant: "group"}, {variant: "metrics"}, {variant: "broker"}}
	case kmsg.IncrementalAlterConfigs:
		return append(scriptsOf(kmsg.AlterConfigs), script{variant: "append", before: []kmsg.Key{kmsg.CreateTopics}, after: nil})
	case kmsg.FindCoordinator:
		return []script{{}, {variant: "transaction"}}
	case kmsg.DeleteACLs, kmsg.DescribeACLs:
		return before(kmsg.CreateACLs)
	case kmsg.DescribeUserSCRAMCredentials:
		return before(kmsg.AlterUserSCRAMCredentials)
	case kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken:
		return before(kmsg.CreateDelegationToken)
	case kmsg.PushTelemetry:
		return before(kmsg.GetTelemetrySubscriptions)
	case kmsg.SASLAuthenticate:
		return before(kmsg.SASLHandshake)
	}
	return []script{{}}
}

// request returns a request that a super user can send with success.
func (c *conversation) request(key kmsg.Key, version int16) kmsg.Request {
	req := protocol.RequestForKey(int16(key))
	c.fill(reflect.ValueOf(req).Elem(), "")
	req.SetVersion(version)
	if call, ok := req.(*protocol.AdminRequest); ok { // TestMethodsWithLongStrings has the strings inside its JSON
		*call = *sweep.MethodRequest(adminapi.RemoteSummaries.Info, sharedTopic)
	}
	c.adjustRecordsAndTopics(req)
	c.adjustGroups(req)
	c.adjustSecurity(req)
	return req
}

// setting returns the resource and the setting of the conversation's variant.
func (c *conversation) setting() (kind kmsg.ConfigResourceType, resource, key, value string) {
	switch c.variant {
	case "group":
		return 32, c.names["group"], "consumer.session.timeout.ms", "50000"
	case "metrics":
		return 16, c.names["other"], "metrics", "org"
	case "broker":
		return kmsg.ConfigResourceTypeBroker, "", "log.cleanup.policy", "delete"
	}
	return kmsg.ConfigResourceTypeTopic, c.names["topic"], listSetting, "0:1"
}

func (c *conversation) adjustRecordsAndTopics(req kmsg.Request) {
	kind, resource, key, value := c.setting()
	switch r := req.(type) {
	case *kmsg.ProduceRequest:
		var batch protocol.BatchBuilder
		batch.Reset(nil, protocol.BatchOptions{})
		batch.Append(time.Now().UnixMilli(), nil, []byte("value"))
		r.TransactionID = nil
		r.Topics[0].Partitions[0].Records, _ = batch.Finish()
	case *kmsg.FetchRequest:
		r.ClusterID, r.ForgottenTopics = nil, nil
	case *kmsg.MetadataRequest:
		r.Topics[0].TopicID = [16]byte{}
	case *kmsg.CreateTopicsRequest:
		t := &r.Topics[0]
		t.Topic, t.NumPartitions, t.ReplicationFactor = c.names["new"], -1, -1
		t.Configs[0].Name, t.Configs[0].Value = listSetting, new("0:0")
	case *kmsg.DeleteTopicsRequest:
		r.Topics[0].TopicID = [16]byte{}
	case *kmsg.DescribeConfigsRequest:
		r.IncludeSynonyms = true
		r.Resources[0] = kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: resource}
	case *kmsg.AlterConfigsRequest:
		a := &r.Resources[0]
		a.ResourceType, a.ResourceName, a.Configs[0].Name, a.Configs[0].Value = kind, resource, key, &value
	case *kmsg.IncrementalAlterConfigsRequest:
		a := &r.Resources[0]
		a.ResourceType, a.ResourceName, a.Configs[0].Name, a.Configs[0].Value = kind, resource, key, &value
		if c.variant == "append" {
			a.Configs[0].Op = kmsg.IncrementalAlterConfigOpAppend
		}
	case *kmsg.DescribeTopicPartitionsRequest:
		r.Cursor = nil
	case *kmsg.DescribeQuorumRequest:
		r.Topics[0].Topic = "__cluster_metadata"
	case *kmsg.ApiVersionsRequest:
		r.ClusterID = nil
	case *kmsg.InitProducerIDRequest:
		r.ProducerID, r.ProducerEpoch = -1, -1
	case *kmsg.EndTxnRequest:
		r.Commit = true
	}
}

func (c *conversation) adjustGroups(req kmsg.Request) {
	const otherInstance = prefix + "second" // for the member of the other protocol in a mixed group
	switch r := req.(type) {
	case *kmsg.FindCoordinatorRequest:
		if c.variant == "transaction" {
			r.CoordinatorType = 1
		}
	case *kmsg.JoinGroupRequest:
		subscription := kmsg.ConsumerMemberMetadata{Topics: []string{sharedTopic}}
		r.MemberID, r.ProtocolType, r.Protocols[0].Metadata = "", "consumer", subscription.AppendTo(nil)
	case *kmsg.SyncGroupRequest:
		r.ProtocolType = new("consumer")
		r.GroupAssignment[0].MemberAssignment = new(kmsg.ConsumerMemberAssignment).AppendTo(nil)
	case *kmsg.OffsetCommitRequest:
		r.MemberID, r.InstanceID = "", nil
	case *kmsg.TxnOffsetCommitRequest:
		r.MemberID, r.InstanceID = "", nil
	case *kmsg.OffsetFetchRequest:
		r.Groups[0].MemberID = nil
	case *kmsg.ConsumerGroupHeartbeatRequest:
		r.ServerAssignor, r.SubscribedTopicRegex = nil, nil
		if r.MemberEpoch == 0 {
			r.Topics = r.Topics[:0]
		}
		if c.variant == "mixed" {
			r.MemberID, r.InstanceID = otherInstance, new(otherInstance)
		}
	case *kmsg.StreamsGroupHeartbeatRequest:
		s := &r.Topology.Subtopologies[0]
		s.SourceTopicRegex, s.CopartitionGroups, s.RepartitionSinkTopics, s.RepartitionSourceTopics = nil, nil, nil, nil
		changelog := &s.StateChangelogTopics[0]
		changelog.Topic, changelog.NumPartitions = c.names["new"], 0
		changelog.Configs[0] = kmsg.TopicInfoConfig{Key: listSetting, Value: "0:1"}
		r.ActiveTasks, r.StandbyTasks, r.WarmupTasks = r.ActiveTasks[:0], r.StandbyTasks[:0], r.WarmupTasks[:0]
		if r.MemberEpoch > 0 {
			r.Topology = nil
		}
	case *kmsg.ShareFetchRequest:
		r.ForgottenTopicsData, r.Topics[0].Partitions[0].AcknowledgementBatches = nil, nil
	}
}

func (c *conversation) adjustSecurity(req kmsg.Request) {
	principal := "User:" + c.names["other"]
	switch r := req.(type) {
	case *kmsg.SASLHandshakeRequest:
		r.Mechanism = "PLAIN"
	case *kmsg.SASLAuthenticateRequest:
		r.SASLAuthBytes = plainLogin(superUser)
	case *kmsg.CreateACLsRequest:
		r.Creations[0].Principal, r.Creations[0].Host = principal, "*"
	case *kmsg.DeleteACLsRequest:
		r.Filters[0].Principal, r.Filters[0].Host = &principal, nil
	case *kmsg.DescribeACLsRequest:
		r.Principal, r.Host = &principal, nil
	case *kmsg.AlterClientQuotasRequest:
		r.Entries[0].Entity[0].Type = "user"
		r.Entries[0].Ops[0].Key, r.Entries[0].Ops[0].Value = "producer_byte_rate", 1e6
	case *kmsg.DescribeClientQuotasRequest:
		r.Components[0].EntityType = "user"
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		r.Deletions = nil
	case *kmsg.CreateDelegationTokenRequest:
		r.OwnerPrincipalType, r.Renewers[0].PrincipalType, r.Renewers[0].PrincipalName = new("User"), "User", superUser
	case *kmsg.DescribeDelegationTokenRequest:
		r.Owners[0].PrincipalType = "User"
	}
}

func plainLogin(user string) []byte {
	return []byte(strings.Join([]string{"", user, "secret"}, "\x00"))
}
