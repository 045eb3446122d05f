package broker

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/fetch"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/produce"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/telemetry"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/stats"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// handlers has everything that serves the requests of clients.
type handlers struct {
	*request.Context // what the handlers of all APIs use

	// These fields do not change once the broker accepts connections.
	directed     directedStore // the metadata store if its controller sends commands (ZooKeeper); else nil
	produces     *produce.Handlers
	fetches      *fetch.Handlers
	groupAPIs    *group.Handlers
	transactions *txn.Handlers
	shares       *share.Handlers
	admin        *admin.Handlers
	telemetry    *telemetry.Manager
	recorder     *stats.Recorder
	table        []api
	apis         *apiIndex // the rows of the field table, indexed by API key

	apiVersions atomic.Pointer[protocol.APIVersionsResponse] // see apiVersionsResponse; never nil
}

// api is one row of the table of APIs. ApiVersions, dispatch, authorization, metrics, docs/protocol-support.md and the tests
// that cover every API all read the table.
type api struct {
	network.API

	// needs lists every right (an ACL operation on a resource type) that the handler may check. A check for any other right
	// is denied, so an incomplete list cannot go unnoticed.
	needs []request.Right
	// handle starts to process the request and must ensure that it is answered, now or later; see network.Request.
	handle func(*handlers, *network.Request)
}

func right(op acl.Operation, resource acl.ResourceType) request.Right {
	return request.Right{Operation: op, Resource: resource}
}

func needs(n ...request.Right) []request.Right { return n }

// apiTable returns the APIs that this broker serves. Each API is served in all versions that Apache Kafka 3.9 or 4.4
// supports, unless its row says otherwise.
func apiTable() []api {
	var (
		readTopic       = right(acl.Read, acl.TopicResource)
		writeTopic      = right(acl.Write, acl.TopicResource)
		createTopic     = right(acl.Create, acl.TopicResource)
		deleteTopic     = right(acl.Delete, acl.TopicResource)
		alterTopic      = right(acl.Alter, acl.TopicResource)
		describeTopic   = right(acl.Describe, acl.TopicResource)
		topicConfigs    = right(acl.DescribeConfigs, acl.TopicResource)
		alterTopicConf  = right(acl.AlterConfigs, acl.TopicResource)
		readGroup       = right(acl.Read, acl.GroupResource)
		describeGroup   = right(acl.Describe, acl.GroupResource)
		deleteGroup     = right(acl.Delete, acl.GroupResource)
		groupConfigs    = right(acl.DescribeConfigs, acl.GroupResource)
		alterGroupConf  = right(acl.AlterConfigs, acl.GroupResource)
		clusterAction   = right(acl.ClusterAction, acl.ClusterResource)
		createCluster   = right(acl.Create, acl.ClusterResource)
		deleteCluster   = right(acl.Delete, acl.ClusterResource)
		alterCluster    = right(acl.Alter, acl.ClusterResource)
		describeCluster = right(acl.Describe, acl.ClusterResource)
		clusterConfigs  = right(acl.DescribeConfigs, acl.ClusterResource)
		alterClusterCfg = right(acl.AlterConfigs, acl.ClusterResource)
		idempotentWrite = right(acl.IdempotentWrite, acl.ClusterResource)
		writeTxn        = right(acl.Write, acl.TransactionalIDResource)
		describeTxn     = right(acl.Describe, acl.TransactionalIDResource)
		createTokens    = right(acl.CreateTokens, acl.UserResource)
		describeTokens  = right(acl.DescribeTokens, acl.UserResource)
		describeToken   = right(acl.Describe, acl.DelegationTokenResource)
	)
	rows := []api{
		{API: network.API{Key: protocol.KeyProduce, OwnDecoder: true}, handle: func(_ *handlers, r *network.Request) { clientOf(r).produces.HandleProduce(r) }, needs: needs(writeTopic, writeTxn)},
		{API: network.API{Key: protocol.KeyFetch, OwnDecoder: true}, handle: func(h *handlers, r *network.Request) { h.fetches.HandleFetch(r) }, needs: needs(readTopic, clusterAction)},
		{API: network.API{Key: protocol.KeyListOffsets}, handle: func(h *handlers, r *network.Request) { h.fetches.HandleListOffsets(r) }, needs: needs(clusterAction, describeTopic)},
		{API: network.API{Key: protocol.KeyMetadata}, handle: func(h *handlers, r *network.Request) { h.admin.HandleMetadata(r) }, needs: needs(describeTopic, createTopic, createCluster, describeCluster)},
		{API: network.API{Key: protocol.KeyOffsetCommit}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleOffsetCommit(r) }, needs: needs(readGroup, readTopic)},
		{API: network.API{Key: protocol.KeyOffsetFetch}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleOffsetFetch(r) }, needs: needs(describeGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyFindCoordinator}, handle: (*handlers).handleFindCoordinator, needs: needs(describeGroup, describeTxn, clusterAction)},
		{API: network.API{Key: protocol.KeyJoinGroup}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleJoinGroup(r) }, needs: needs(readGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyHeartbeat}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleHeartbeat(r) }, needs: needs(readGroup)},
		{API: network.API{Key: protocol.KeyLeaveGroup}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleLeaveGroup(r) }, needs: needs(readGroup)},
		{API: network.API{Key: protocol.KeySyncGroup}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleSyncGroup(r) }, needs: needs(readGroup)},
		{API: network.API{Key: protocol.KeyDescribeGroups}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleDescribeGroups(r) }, needs: needs(describeGroup)},
		{API: network.API{Key: protocol.KeyListGroups}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleListGroups(r) }, needs: needs(describeCluster, describeGroup)},
		{API: network.API{Key: protocol.KeySASLHandshake, OwnDecoder: true}, handle: (*handlers).handleSASLHandshake},
		{API: network.API{Key: protocol.KeyAPIVersions, OwnDecoder: true}, handle: (*handlers).handleAPIVersions},
		{API: network.API{Key: protocol.KeyCreateTopics}, handle: func(h *handlers, r *network.Request) { h.admin.HandleCreateTopics(r) }, needs: needs(createCluster, createTopic, topicConfigs)},
		{API: network.API{Key: protocol.KeyDeleteTopics}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDeleteTopics(r) }, needs: needs(deleteCluster, describeTopic, deleteTopic)},
		{API: network.API{Key: protocol.KeyDeleteRecords}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDeleteRecords(r) }, needs: needs(deleteTopic)},
		{API: network.API{Key: protocol.KeyInitProducerID}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleInitProducerID(r) }, needs: needs(writeTxn, idempotentWrite, writeTopic)},
		{API: network.API{Key: protocol.KeyOffsetForLeaderEpoch}, handle: func(h *handlers, r *network.Request) { h.fetches.HandleOffsetForLeaderEpoch(r) }, needs: needs(clusterAction, describeTopic)},
		{API: network.API{Key: protocol.KeyAddPartitionsToTxn}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleAddPartitionsToTxn(r) }, needs: needs(writeTxn, writeTopic, clusterAction)},
		{API: network.API{Key: protocol.KeyAddOffsetsToTxn}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleAddOffsetsToTxn(r) }, needs: needs(writeTxn, readGroup)},
		{API: network.API{Key: protocol.KeyEndTxn}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleEndTxn(r) }, needs: needs(writeTxn)},
		{API: network.API{Key: protocol.KeyWriteTxnMarkers}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleWriteTxnMarkers(r) }, needs: needs(alterCluster, clusterAction)},
		{API: network.API{Key: protocol.KeyTxnOffsetCommit}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleTxnOffsetCommit(r) }, needs: needs(writeTxn, readGroup, readTopic)},
		{API: network.API{Key: protocol.KeyDescribeACLs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeACLs(r) }, needs: needs(describeCluster)},
		{API: network.API{Key: protocol.KeyCreateACLs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleCreateACLs(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyDeleteACLs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDeleteACLs(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyDescribeConfigs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeConfigs(r) }, needs: needs(topicConfigs, clusterConfigs, groupConfigs)},
		{API: network.API{Key: protocol.KeyAlterConfigs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterConfigs(r) }, needs: needs(alterTopicConf, alterClusterCfg, alterGroupConf)},
		{API: network.API{Key: protocol.KeyAlterReplicaLogDirs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterReplicaLogDirs(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyDescribeLogDirs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeLogDirs(r) }, needs: needs(describeCluster)},
		{API: network.API{Key: protocol.KeySASLAuthenticate, OwnDecoder: true}, handle: (*handlers).handleSASLAuthenticate},
		{API: network.API{Key: protocol.KeyCreatePartitions}, handle: func(h *handlers, r *network.Request) { h.admin.HandleCreatePartitions(r) }, needs: needs(alterTopic)},
		{API: network.API{Key: protocol.KeyCreateDelegationToken}, handle: func(h *handlers, r *network.Request) { h.admin.HandleCreateDelegationToken(r) }, needs: needs(createTokens)},
		{API: network.API{Key: protocol.KeyRenewDelegationToken}, handle: func(h *handlers, r *network.Request) { h.admin.HandleRenewDelegationToken(r) }},
		{API: network.API{Key: protocol.KeyExpireDelegationToken}, handle: func(h *handlers, r *network.Request) { h.admin.HandleExpireDelegationToken(r) }},
		{API: network.API{Key: protocol.KeyDescribeDelegationToken}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeDelegationToken(r) }, needs: needs(describeToken, describeTokens)},
		{API: network.API{Key: protocol.KeyDeleteGroups}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleDeleteGroups(r) }, needs: needs(deleteGroup)},
		{API: network.API{Key: protocol.KeyElectLeaders}, handle: func(h *handlers, r *network.Request) { h.admin.HandleElectLeaders(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyIncrementalAlterConfigs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleIncrementalAlterConfigs(r) }, needs: needs(alterTopicConf, alterClusterCfg, alterGroupConf)},
		{API: network.API{Key: protocol.KeyAlterPartitionReassignments}, handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterPartitionReassignments(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyListPartitionReassignments}, handle: func(h *handlers, r *network.Request) { h.admin.HandleListPartitionReassignments(r) }, needs: needs(describeCluster)},
		{API: network.API{Key: protocol.KeyOffsetDelete}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleOffsetDelete(r) }, needs: needs(deleteGroup, readTopic)},
		{API: network.API{Key: protocol.KeyDescribeClientQuotas}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeClientQuotas(r) }, needs: needs(clusterConfigs)},
		{API: network.API{Key: protocol.KeyAlterClientQuotas}, handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterClientQuotas(r) }, needs: needs(alterClusterCfg)},
		{API: network.API{Key: protocol.KeyDescribeUserSCRAMCredentials}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeUserSCRAMCredentials(r) }, needs: needs(describeCluster)},
		{API: network.API{Key: protocol.KeyAlterUserSCRAMCredentials}, handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterUserSCRAMCredentials(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyDescribeQuorum}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeQuorum(r) }, needs: needs(describeCluster)},
		{API: network.API{Key: protocol.KeyUpdateFeatures}, handle: func(h *handlers, r *network.Request) { h.admin.HandleUpdateFeatures(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyDescribeCluster}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeCluster(r) }, needs: needs(describeCluster)},
		{API: network.API{Key: protocol.KeyDescribeProducers}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeProducers(r) }, needs: needs(readTopic)},
		{API: network.API{Key: protocol.KeyUnregisterBroker}, handle: func(h *handlers, r *network.Request) { h.admin.HandleUnregisterBroker(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyDescribeTransactions}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleDescribeTransactions(r) }, needs: needs(describeTxn, describeTopic)},
		{API: network.API{Key: protocol.KeyListTransactions}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleListTransactions(r) }, needs: needs(describeTxn)},
		{API: network.API{Key: protocol.KeyConsumerGroupHeartbeat}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleConsumerGroupHeartbeat(r) }, needs: needs(readGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyConsumerGroupDescribe}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleConsumerGroupDescribe(r) }, needs: needs(describeGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyGetTelemetrySubscriptions}, handle: (*handlers).handleGetTelemetrySubscriptions},
		{API: network.API{Key: protocol.KeyPushTelemetry}, handle: (*handlers).handlePushTelemetry},
		{API: network.API{Key: protocol.KeyListConfigResources}, handle: func(h *handlers, r *network.Request) { h.admin.HandleListConfigResources(r) }, needs: needs(clusterConfigs)},
		{API: network.API{Key: protocol.KeyDescribeTopicPartitions}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeTopicPartitions(r) }, needs: needs(describeTopic)},
		{API: network.API{Key: protocol.KeyShareGroupHeartbeat}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleShareGroupHeartbeat(r) }, needs: needs(readGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyShareGroupDescribe}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleShareGroupDescribe(r) }, needs: needs(describeGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyShareFetch}, handle: func(h *handlers, r *network.Request) { h.shares.HandleShareFetch(r) }, needs: needs(readGroup, readTopic)},
		{API: network.API{Key: protocol.KeyShareAcknowledge}, handle: func(h *handlers, r *network.Request) { h.shares.HandleShareAcknowledge(r) }, needs: needs(readGroup, readTopic)},
		{API: network.API{Key: protocol.KeyRemoveRaftVoter}, handle: func(h *handlers, r *network.Request) { h.admin.HandleRemoveRaftVoter(r) }, needs: needs(alterCluster)},
		{API: network.API{Key: protocol.KeyInitializeShareGroupState}, handle: func(h *handlers, r *network.Request) { h.shares.HandleInitializeShareGroupState(r) }, needs: needs(clusterAction)},
		{API: network.API{Key: protocol.KeyReadShareGroupState}, handle: func(h *handlers, r *network.Request) { h.shares.HandleReadShareGroupState(r) }, needs: needs(clusterAction)},
		{API: network.API{Key: protocol.KeyWriteShareGroupState}, handle: func(h *handlers, r *network.Request) { h.shares.HandleWriteShareGroupState(r) }, needs: needs(clusterAction)},
		{API: network.API{Key: protocol.KeyDeleteShareGroupState}, handle: func(h *handlers, r *network.Request) { h.shares.HandleDeleteShareGroupState(r) }, needs: needs(clusterAction)},
		{API: network.API{Key: protocol.KeyReadShareGroupStateSummary}, handle: func(h *handlers, r *network.Request) { h.shares.HandleReadShareGroupStateSummary(r) }, needs: needs(clusterAction)},
		{API: network.API{Key: protocol.KeyStreamsGroupHeartbeat}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleStreamsGroupHeartbeat(r) }, needs: needs(readGroup, describeTopic, createCluster, createTopic)},
		{API: network.API{Key: protocol.KeyStreamsGroupDescribe}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleStreamsGroupDescribe(r) }, needs: needs(describeGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyDescribeShareGroupOffsets}, handle: func(h *handlers, r *network.Request) { h.shares.HandleDescribeShareGroupOffsets(r) }, needs: needs(describeGroup, describeTopic)},
		{API: network.API{Key: protocol.KeyAlterShareGroupOffsets}, handle: func(h *handlers, r *network.Request) { h.shares.HandleAlterShareGroupOffsets(r) }, needs: needs(readGroup, readTopic)},
		{API: network.API{Key: protocol.KeyDeleteShareGroupOffsets}, handle: func(h *handlers, r *network.Request) { h.shares.HandleDeleteShareGroupOffsets(r) }, needs: needs(deleteGroup, readTopic)},
		{API: network.API{Key: protocol.KeyStreamsGroupTopologyDescriptionUpdate}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleStreamsGroupTopologyDescriptionUpdate(r) }, needs: needs(readGroup)},
		{API: network.API{Key: protocol.KeyUnregisterController}, handle: func(h *handlers, r *network.Request) { h.admin.HandleUnregisterController(r) }, needs: needs(alterCluster)},
	}
	for i := range rows {
		row := &rows[i]
		s := schema.Lookup(row.Key)
		row.Name, row.Min, row.Max = s.Name, s.Min, s.Max
		if m := kmsg.RequestForKey(row.Key); !row.OwnDecoder && m != nil {
			row.Max = min(row.Max, m.MaxVersion())
		}
	}
	return rows
}

// apiIndex finds the row of an API by key.
type apiIndex [network.MaxAPIKey]*api

func newAPIIndex(rows []api) *apiIndex {
	var index apiIndex
	for i := range rows {
		index[rows[i].Key] = &rows[i]
	}
	return &index
}

func (x *apiIndex) lookup(key int16) *api {
	if key < 0 || key >= network.MaxAPIKey {
		return nil
	}
	return x[key]
}

// interceptAll replaces every handler in the table with the function intercept, which is passed the original handler.
func (h *handlers) interceptAll(intercept func(r *network.Request, handle func(*network.Request))) {
	for i := range h.table {
		handle := h.table[i].handle
		bound := func(r *network.Request) { handle(h, r) } // allocated once here, rather than for each request
		h.table[i].handle = func(_ *handlers, r *network.Request) { intercept(r, bound) }
	}
}
