package broker

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/cluster"
	"github.com/barnabas-broker/barnabas/broker/console/recorder"
	"github.com/barnabas-broker/barnabas/broker/fetch"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/produce"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/server"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/telemetry"
	"github.com/barnabas-broker/barnabas/broker/txn"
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
	admin        *cluster.Handlers
	telemetry    *telemetry.Manager
	recorder     *recorder.Recorder
	table        []api
	apis         *apiIndex // the rows of the field table, indexed by API key

	apiVersions atomic.Pointer[protocol.APIVersionsResponse] // see apiVersionsResponse; never nil
}

// api is one row of the table of APIs. ApiVersions, dispatch, authorization, metrics, docs/protocol-support.md and the tests
// that cover every API all read the table.
type api struct {
	server.API

	// needs lists every right (an ACL operation on a resource type) that the handler may check. A check for any other right
	// is denied, so an incomplete list cannot go unnoticed.
	needs []request.Right
	// handle starts to process the request and must ensure that it is answered, now or later; see server.Request.
	handle func(*handlers, *server.Request)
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
		{API: server.API{Key: protocol.KeyProduce, OwnDecoder: true}, handle: func(_ *handlers, r *server.Request) { clientOf(r).produces.HandleProduce(r) }, needs: needs(writeTopic, writeTxn)},
		{API: server.API{Key: protocol.KeyFetch, OwnDecoder: true}, handle: func(h *handlers, r *server.Request) { h.fetches.HandleFetch(r) }, needs: needs(readTopic, clusterAction)},
		{API: server.API{Key: protocol.KeyListOffsets}, handle: func(h *handlers, r *server.Request) { h.fetches.HandleListOffsets(r) }, needs: needs(clusterAction, describeTopic)},
		{API: server.API{Key: protocol.KeyMetadata}, handle: func(h *handlers, r *server.Request) { h.admin.HandleMetadata(r) }, needs: needs(describeTopic, createTopic, createCluster, describeCluster)},
		{API: server.API{Key: protocol.KeyOffsetCommit}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleOffsetCommit(r) }, needs: needs(readGroup, readTopic)},
		{API: server.API{Key: protocol.KeyOffsetFetch}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleOffsetFetch(r) }, needs: needs(describeGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyFindCoordinator}, handle: (*handlers).handleFindCoordinator, needs: needs(describeGroup, describeTxn, clusterAction)},
		{API: server.API{Key: protocol.KeyJoinGroup}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleJoinGroup(r) }, needs: needs(readGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyHeartbeat}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleHeartbeat(r) }, needs: needs(readGroup)},
		{API: server.API{Key: protocol.KeyLeaveGroup}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleLeaveGroup(r) }, needs: needs(readGroup)},
		{API: server.API{Key: protocol.KeySyncGroup}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleSyncGroup(r) }, needs: needs(readGroup)},
		{API: server.API{Key: protocol.KeyDescribeGroups}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleDescribeGroups(r) }, needs: needs(describeGroup)},
		{API: server.API{Key: protocol.KeyListGroups}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleListGroups(r) }, needs: needs(describeCluster, describeGroup)},
		{API: server.API{Key: protocol.KeySASLHandshake, OwnDecoder: true}, handle: (*handlers).handleSASLHandshake},
		{API: server.API{Key: protocol.KeyAPIVersions, OwnDecoder: true}, handle: (*handlers).handleAPIVersions},
		{API: server.API{Key: protocol.KeyCreateTopics}, handle: func(h *handlers, r *server.Request) { h.admin.HandleCreateTopics(r) }, needs: needs(createCluster, createTopic, topicConfigs)},
		{API: server.API{Key: protocol.KeyDeleteTopics}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDeleteTopics(r) }, needs: needs(deleteCluster, describeTopic, deleteTopic)},
		{API: server.API{Key: protocol.KeyDeleteRecords}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDeleteRecords(r) }, needs: needs(deleteTopic)},
		{API: server.API{Key: protocol.KeyInitProducerID}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleInitProducerID(r) }, needs: needs(writeTxn, idempotentWrite, writeTopic)},
		{API: server.API{Key: protocol.KeyOffsetForLeaderEpoch}, handle: func(h *handlers, r *server.Request) { h.fetches.HandleOffsetForLeaderEpoch(r) }, needs: needs(clusterAction, describeTopic)},
		{API: server.API{Key: protocol.KeyAddPartitionsToTxn}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleAddPartitionsToTxn(r) }, needs: needs(writeTxn, writeTopic, clusterAction)},
		{API: server.API{Key: protocol.KeyAddOffsetsToTxn}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleAddOffsetsToTxn(r) }, needs: needs(writeTxn, readGroup)},
		{API: server.API{Key: protocol.KeyEndTxn}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleEndTxn(r) }, needs: needs(writeTxn)},
		{API: server.API{Key: protocol.KeyWriteTxnMarkers}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleWriteTxnMarkers(r) }, needs: needs(alterCluster, clusterAction)},
		{API: server.API{Key: protocol.KeyTxnOffsetCommit}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleTxnOffsetCommit(r) }, needs: needs(writeTxn, readGroup, readTopic)},
		{API: server.API{Key: protocol.KeyDescribeACLs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeACLs(r) }, needs: needs(describeCluster)},
		{API: server.API{Key: protocol.KeyCreateACLs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleCreateACLs(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyDeleteACLs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDeleteACLs(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyDescribeConfigs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeConfigs(r) }, needs: needs(topicConfigs, clusterConfigs, groupConfigs)},
		{API: server.API{Key: protocol.KeyAlterConfigs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleAlterConfigs(r) }, needs: needs(alterTopicConf, alterClusterCfg, alterGroupConf)},
		{API: server.API{Key: protocol.KeyAlterReplicaLogDirs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleAlterReplicaLogDirs(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyDescribeLogDirs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeLogDirs(r) }, needs: needs(describeCluster)},
		{API: server.API{Key: protocol.KeySASLAuthenticate, OwnDecoder: true}, handle: (*handlers).handleSASLAuthenticate},
		{API: server.API{Key: protocol.KeyCreatePartitions}, handle: func(h *handlers, r *server.Request) { h.admin.HandleCreatePartitions(r) }, needs: needs(alterTopic)},
		{API: server.API{Key: protocol.KeyCreateDelegationToken}, handle: func(h *handlers, r *server.Request) { h.admin.HandleCreateDelegationToken(r) }, needs: needs(createTokens)},
		{API: server.API{Key: protocol.KeyRenewDelegationToken}, handle: func(h *handlers, r *server.Request) { h.admin.HandleRenewDelegationToken(r) }},
		{API: server.API{Key: protocol.KeyExpireDelegationToken}, handle: func(h *handlers, r *server.Request) { h.admin.HandleExpireDelegationToken(r) }},
		{API: server.API{Key: protocol.KeyDescribeDelegationToken}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeDelegationToken(r) }, needs: needs(describeToken, describeTokens)},
		{API: server.API{Key: protocol.KeyDeleteGroups}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleDeleteGroups(r) }, needs: needs(deleteGroup)},
		{API: server.API{Key: protocol.KeyElectLeaders}, handle: func(h *handlers, r *server.Request) { h.admin.HandleElectLeaders(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyIncrementalAlterConfigs}, handle: func(h *handlers, r *server.Request) { h.admin.HandleIncrementalAlterConfigs(r) }, needs: needs(alterTopicConf, alterClusterCfg, alterGroupConf)},
		{API: server.API{Key: protocol.KeyAlterPartitionReassignments}, handle: func(h *handlers, r *server.Request) { h.admin.HandleAlterPartitionReassignments(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyListPartitionReassignments}, handle: func(h *handlers, r *server.Request) { h.admin.HandleListPartitionReassignments(r) }, needs: needs(describeCluster)},
		{API: server.API{Key: protocol.KeyOffsetDelete}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleOffsetDelete(r) }, needs: needs(deleteGroup, readTopic)},
		{API: server.API{Key: protocol.KeyDescribeClientQuotas}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeClientQuotas(r) }, needs: needs(clusterConfigs)},
		{API: server.API{Key: protocol.KeyAlterClientQuotas}, handle: func(h *handlers, r *server.Request) { h.admin.HandleAlterClientQuotas(r) }, needs: needs(alterClusterCfg)},
		{API: server.API{Key: protocol.KeyDescribeUserSCRAMCredentials}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeUserSCRAMCredentials(r) }, needs: needs(describeCluster)},
		{API: server.API{Key: protocol.KeyAlterUserSCRAMCredentials}, handle: func(h *handlers, r *server.Request) { h.admin.HandleAlterUserSCRAMCredentials(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyDescribeQuorum}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeQuorum(r) }, needs: needs(describeCluster)},
		{API: server.API{Key: protocol.KeyUpdateFeatures}, handle: func(h *handlers, r *server.Request) { h.admin.HandleUpdateFeatures(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyDescribeCluster}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeCluster(r) }, needs: needs(describeCluster)},
		{API: server.API{Key: protocol.KeyDescribeProducers}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeProducers(r) }, needs: needs(readTopic)},
		{API: server.API{Key: protocol.KeyUnregisterBroker}, handle: func(h *handlers, r *server.Request) { h.admin.HandleUnregisterBroker(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyDescribeTransactions}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleDescribeTransactions(r) }, needs: needs(describeTxn, describeTopic)},
		{API: server.API{Key: protocol.KeyListTransactions}, handle: func(h *handlers, r *server.Request) { h.transactions.HandleListTransactions(r) }, needs: needs(describeTxn)},
		{API: server.API{Key: protocol.KeyConsumerGroupHeartbeat}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleConsumerGroupHeartbeat(r) }, needs: needs(readGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyConsumerGroupDescribe}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleConsumerGroupDescribe(r) }, needs: needs(describeGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyGetTelemetrySubscriptions}, handle: (*handlers).handleGetTelemetrySubscriptions},
		{API: server.API{Key: protocol.KeyPushTelemetry}, handle: (*handlers).handlePushTelemetry},
		{API: server.API{Key: protocol.KeyListConfigResources}, handle: func(h *handlers, r *server.Request) { h.admin.HandleListConfigResources(r) }, needs: needs(clusterConfigs)},
		{API: server.API{Key: protocol.KeyDescribeTopicPartitions}, handle: func(h *handlers, r *server.Request) { h.admin.HandleDescribeTopicPartitions(r) }, needs: needs(describeTopic)},
		{API: server.API{Key: protocol.KeyShareGroupHeartbeat}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleShareGroupHeartbeat(r) }, needs: needs(readGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyShareGroupDescribe}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleShareGroupDescribe(r) }, needs: needs(describeGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyShareFetch}, handle: func(h *handlers, r *server.Request) { h.shares.HandleShareFetch(r) }, needs: needs(readGroup, readTopic)},
		{API: server.API{Key: protocol.KeyShareAcknowledge}, handle: func(h *handlers, r *server.Request) { h.shares.HandleShareAcknowledge(r) }, needs: needs(readGroup, readTopic)},
		{API: server.API{Key: protocol.KeyRemoveRaftVoter}, handle: func(h *handlers, r *server.Request) { h.admin.HandleRemoveRaftVoter(r) }, needs: needs(alterCluster)},
		{API: server.API{Key: protocol.KeyInitializeShareGroupState}, handle: func(h *handlers, r *server.Request) { h.shares.HandleInitializeShareGroupState(r) }, needs: needs(clusterAction)},
		{API: server.API{Key: protocol.KeyReadShareGroupState}, handle: func(h *handlers, r *server.Request) { h.shares.HandleReadShareGroupState(r) }, needs: needs(clusterAction)},
		{API: server.API{Key: protocol.KeyWriteShareGroupState}, handle: func(h *handlers, r *server.Request) { h.shares.HandleWriteShareGroupState(r) }, needs: needs(clusterAction)},
		{API: server.API{Key: protocol.KeyDeleteShareGroupState}, handle: func(h *handlers, r *server.Request) { h.shares.HandleDeleteShareGroupState(r) }, needs: needs(clusterAction)},
		{API: server.API{Key: protocol.KeyReadShareGroupStateSummary}, handle: func(h *handlers, r *server.Request) { h.shares.HandleReadShareGroupStateSummary(r) }, needs: needs(clusterAction)},
		{API: server.API{Key: protocol.KeyStreamsGroupHeartbeat}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleStreamsGroupHeartbeat(r) }, needs: needs(readGroup, describeTopic, createCluster, createTopic)},
		{API: server.API{Key: protocol.KeyStreamsGroupDescribe}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleStreamsGroupDescribe(r) }, needs: needs(describeGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyDescribeShareGroupOffsets}, handle: func(h *handlers, r *server.Request) { h.shares.HandleDescribeShareGroupOffsets(r) }, needs: needs(describeGroup, describeTopic)},
		{API: server.API{Key: protocol.KeyAlterShareGroupOffsets}, handle: func(h *handlers, r *server.Request) { h.shares.HandleAlterShareGroupOffsets(r) }, needs: needs(readGroup, readTopic)},
		{API: server.API{Key: protocol.KeyDeleteShareGroupOffsets}, handle: func(h *handlers, r *server.Request) { h.shares.HandleDeleteShareGroupOffsets(r) }, needs: needs(deleteGroup, readTopic)},
		{API: server.API{Key: protocol.KeyStreamsGroupTopologyDescriptionUpdate}, handle: func(h *handlers, r *server.Request) { h.groupAPIs.HandleStreamsGroupTopologyDescriptionUpdate(r) }, needs: needs(readGroup)},
		{API: server.API{Key: protocol.KeyUnregisterController}, handle: func(h *handlers, r *server.Request) { h.admin.HandleUnregisterController(r) }, needs: needs(alterCluster)},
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
type apiIndex [server.MaxAPIKey]*api

func newAPIIndex(rows []api) *apiIndex {
	var index apiIndex
	for i := range rows {
		index[rows[i].Key] = &rows[i]
	}
	return &index
}

func (x *apiIndex) lookup(key int16) *api {
	if key < 0 || key >= server.MaxAPIKey {
		return nil
	}
	return x[key]
}

// interceptAll replaces every handler in the table with the function intercept, which is passed the original handler.
func (h *handlers) interceptAll(intercept func(r *server.Request, handle func(*server.Request))) {
	for i := range h.table {
		handle := h.table[i].handle
		bound := func(r *server.Request) { handle(h, r) } // allocated once here, rather than for each request
		h.table[i].handle = func(_ *handlers, r *server.Request) { intercept(r, bound) }
	}
}
