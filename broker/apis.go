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
	"github.com/barnabas-broker/barnabas/broker/requestlog"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/telemetry"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// handlers holds the handlers of all APIs, and the state that they share.
type handlers struct {
	*request.Context // what the handlers of all APIs use

	// These fields do not change once the broker accepts connections.
	directed     controllerDirectedStore // nil unless the broker started on a store whose controller sends it commands (ZooKeeper)
	produces     *produce.Handlers
	fetches      *fetch.Handlers
	groupAPIs    *group.Handlers
	transactions *txn.Handlers
	shares       *share.Handlers
	admin        *admin.Handlers
	telemetry    *telemetry.Manager
	methods      adminapi.Mux // the handlers of BarnabasAdmin
	requestLog   *requestlog.Log
	table        []api
	apis         *apiIndex // the rows of table, indexed by API key
	mayGainAPIs  bool      // the list of APIs can grow while the broker runs, when the cluster begins to support [metadata.NewGroups]

	updates     replicaUpdates
	apiVersions atomic.Pointer[protocol.APIVersionsResponse] // see apiVersionsResponse; never nil
}

// api is one row of the table of APIs. ApiVersions, dispatch, authorization, metrics, docs/reference/protocol-support.md and the tests
// that cover every API all read the table.
type api struct {
	network.API

	// needs lists every permission (an ACL operation on a resource type) that the handler may check. A check for any other permission
	// is denied, so an incomplete list cannot go unnoticed.
	needs []request.Permission
	// handle starts to process the request and must ensure that it gets a response, now or later; see network.Request.
	handle func(*handlers, *network.Request)
}

func newPermission(op acl.Operation, resource acl.ResourceType) request.Permission {
	return request.Permission{Operation: op, Resource: resource}
}

func needs(n ...request.Permission) []request.Permission { return n }

// The permissions that the rows of apiTable name. They never change.
var (
	mayReadTopic              = newPermission(acl.Read, acl.TopicResource)
	mayWriteTopic             = newPermission(acl.Write, acl.TopicResource)
	mayCreateTopic            = newPermission(acl.Create, acl.TopicResource)
	mayDeleteTopic            = newPermission(acl.Delete, acl.TopicResource)
	mayAlterTopic             = newPermission(acl.Alter, acl.TopicResource)
	mayDescribeTopic          = newPermission(acl.Describe, acl.TopicResource)
	mayDescribeTopicConfigs   = newPermission(acl.DescribeConfigs, acl.TopicResource)
	mayAlterTopicConfigs      = newPermission(acl.AlterConfigs, acl.TopicResource)
	mayReadGroup              = newPermission(acl.Read, acl.GroupResource)
	mayDescribeGroup          = newPermission(acl.Describe, acl.GroupResource)
	mayDeleteGroup            = newPermission(acl.Delete, acl.GroupResource)
	mayDescribeGroupConfigs   = newPermission(acl.DescribeConfigs, acl.GroupResource)
	mayAlterGroupConfigs      = newPermission(acl.AlterConfigs, acl.GroupResource)
	mayActAsBroker            = newPermission(acl.ClusterAction, acl.ClusterResource)
	mayCreateCluster          = newPermission(acl.Create, acl.ClusterResource)
	mayDeleteCluster          = newPermission(acl.Delete, acl.ClusterResource)
	mayAlterCluster           = newPermission(acl.Alter, acl.ClusterResource)
	mayDescribeCluster        = newPermission(acl.Describe, acl.ClusterResource)
	mayDescribeClusterConfigs = newPermission(acl.DescribeConfigs, acl.ClusterResource)
	mayAlterClusterConfigs    = newPermission(acl.AlterConfigs, acl.ClusterResource)
	mayWriteIdempotently      = newPermission(acl.IdempotentWrite, acl.ClusterResource)
	mayWriteTxn               = newPermission(acl.Write, acl.TransactionalIDResource)
	mayDescribeTxn            = newPermission(acl.Describe, acl.TransactionalIDResource)
	mayCreateTokens           = newPermission(acl.CreateTokens, acl.UserResource)
	mayDescribeTokens         = newPermission(acl.DescribeTokens, acl.UserResource)
	mayDescribeToken          = newPermission(acl.Describe, acl.DelegationTokenResource)
)

// apiTable returns the APIs that this broker serves. Each API is served in all versions that Apache Kafka 3.9 or 4.4
// supports, unless its row says otherwise.
//
// A request normally starts only when all earlier requests of its connection have their responses. Two flags of a row change that (see
// [network.API]):
//
//   - Pipelined lets consecutive requests of the API overlap. That is safe for Produce, because the appends still happen in order, and
//     only the waits for acknowledgement overlap. It is safe for ListOffsets, because a request reads its offsets first, and only then
//     waits for the proof that this broker still leads.
//   - Multiplexed has an effect only on connections from other brokers.
//
//nolint:funlen // a table with one row for each API
func apiTable() []api {
	rows := []api{
		{API: network.API{Key: protocol.KeyProduce, OwnDecoder: true, Pipelined: true},
			handle: func(_ *handlers, r *network.Request) { clientOf(r).produces.HandleProduce(r) }, needs: needs(mayWriteTopic, mayWriteTxn)},
		{API: network.API{Key: protocol.KeyFetch, OwnDecoder: true},
			handle: func(h *handlers, r *network.Request) { h.fetches.HandleFetch(r) }, needs: needs(mayReadTopic, mayActAsBroker)},
		{API: network.API{Key: protocol.KeyListOffsets, Pipelined: true}, handle: func(h *handlers, r *network.Request) { h.fetches.HandleListOffsets(r) },
			needs: needs(mayActAsBroker, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyMetadata, Repeatable: true}, handle: func(h *handlers, r *network.Request) { h.admin.HandleMetadata(r) },
			needs: needs(mayDescribeTopic, mayCreateTopic, mayCreateCluster, mayDescribeCluster)},
		{API: network.API{Key: protocol.KeyOffsetCommit},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleOffsetCommit(r) }, needs: needs(mayReadGroup, mayReadTopic)},
		{API: network.API{Key: protocol.KeyOffsetFetch, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleOffsetFetch(r) }, needs: needs(mayDescribeGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyFindCoordinator}, handle: (*handlers).handleFindCoordinator,
			needs: needs(mayDescribeGroup, mayDescribeTxn, mayActAsBroker)},
		{API: network.API{Key: protocol.KeyJoinGroup}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleJoinGroup(r) },
			needs: needs(mayReadGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyHeartbeat}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleHeartbeat(r) }, needs: needs(mayReadGroup)},
		{API: network.API{Key: protocol.KeyLeaveGroup},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleLeaveGroup(r) }, needs: needs(mayReadGroup)},
		{API: network.API{Key: protocol.KeySyncGroup}, handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleSyncGroup(r) }, needs: needs(mayReadGroup)},
		{API: network.API{Key: protocol.KeyDescribeGroups, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleDescribeGroups(r) }, needs: needs(mayDescribeGroup)},
		{API: network.API{Key: protocol.KeyListGroups, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleListGroups(r) }, needs: needs(mayDescribeCluster, mayDescribeGroup)},
		{API: network.API{Key: protocol.KeySASLHandshake, OwnDecoder: true}, handle: (*handlers).handleSASLHandshake},
		{API: network.API{Key: protocol.KeyAPIVersions, OwnDecoder: true}, handle: (*handlers).handleAPIVersions},
		{API: network.API{Key: protocol.KeyCreateTopics}, handle: func(h *handlers, r *network.Request) { h.admin.HandleCreateTopics(r) },
			needs: needs(mayCreateCluster, mayCreateTopic, mayDescribeTopicConfigs)},
		{API: network.API{Key: protocol.KeyDeleteTopics}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDeleteTopics(r) },
			needs: needs(mayDeleteCluster, mayDescribeTopic, mayDeleteTopic, mayAlterCluster)},
		{API: network.API{Key: protocol.KeyDeleteRecords},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDeleteRecords(r) }, needs: needs(mayDeleteTopic)},
		{API: network.API{Key: protocol.KeyInitProducerID}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleInitProducerID(r) },
			needs: needs(mayWriteTxn, mayWriteIdempotently, mayWriteTopic)},
		{API: network.API{Key: protocol.KeyOffsetForLeaderEpoch},
			handle: func(h *handlers, r *network.Request) { h.fetches.HandleOffsetForLeaderEpoch(r) }, needs: needs(mayActAsBroker, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyAddPartitionsToTxn, Multiplexed: true}, handle: func(h *handlers, r *network.Request) {
			h.transactions.HandleAddPartitionsToTxn(r)
		}, needs: needs(mayWriteTxn, mayWriteTopic, mayActAsBroker)},
		{API: network.API{Key: protocol.KeyAddOffsetsToTxn},
			handle: func(h *handlers, r *network.Request) { h.transactions.HandleAddOffsetsToTxn(r) }, needs: needs(mayWriteTxn, mayReadGroup)},
		{API: network.API{Key: protocol.KeyEndTxn}, handle: func(h *handlers, r *network.Request) { h.transactions.HandleEndTxn(r) }, needs: needs(mayWriteTxn)},
		{API: network.API{Key: protocol.KeyWriteTxnMarkers, Multiplexed: true},
			handle: func(h *handlers, r *network.Request) { h.transactions.HandleWriteTxnMarkers(r) }, needs: needs(mayAlterCluster, mayActAsBroker)},
		{API: network.API{Key: protocol.KeyTxnOffsetCommit},
			handle: func(h *handlers, r *network.Request) { h.transactions.HandleTxnOffsetCommit(r) }, needs: needs(mayWriteTxn, mayReadGroup, mayReadTopic)},
		{API: network.API{Key: protocol.KeyDescribeACLs, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeACLs(r) }, needs: needs(mayDescribeCluster)},
		{API: network.API{Key: protocol.KeyCreateACLs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleCreateACLs(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyDeleteACLs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleDeleteACLs(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyDescribeConfigs, Repeatable: true}, handle: func(h *handlers, r *network.Request) {
			h.admin.HandleDescribeConfigs(r)
		}, needs: needs(mayDescribeTopicConfigs, mayDescribeClusterConfigs, mayDescribeGroupConfigs,
			mayDescribeTopic, mayDescribeGroup, mayDescribeCluster, mayDescribeTxn)}, // to filter names when the response lists incidents
		{API: network.API{Key: protocol.KeyAlterConfigs}, handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterConfigs(r) },
			needs: needs(mayAlterTopicConfigs, mayAlterClusterConfigs, mayAlterGroupConfigs, mayAlterCluster)},
		{API: network.API{Key: protocol.KeyAlterReplicaLogDirs},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterReplicaLogDirs(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyDescribeLogDirs, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeLogDirs(r) }, needs: needs(mayDescribeCluster)},
		{API: network.API{Key: protocol.KeySASLAuthenticate, OwnDecoder: true}, handle: (*handlers).handleSASLAuthenticate},
		{API: network.API{Key: protocol.KeyCreatePartitions},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleCreatePartitions(r) }, needs: needs(mayAlterTopic)},
		{API: network.API{Key: protocol.KeyCreateDelegationToken},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleCreateDelegationToken(r) }, needs: needs(mayCreateTokens)},
		{API: network.API{Key: protocol.KeyRenewDelegationToken}, handle: func(h *handlers, r *network.Request) { h.admin.HandleRenewDelegationToken(r) }},
		{API: network.API{Key: protocol.KeyExpireDelegationToken}, handle: func(h *handlers, r *network.Request) { h.admin.HandleExpireDelegationToken(r) }},
		{API: network.API{Key: protocol.KeyDescribeDelegationToken, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeDelegationToken(r) }, needs: needs(mayDescribeToken, mayDescribeTokens)},
		{API: network.API{Key: protocol.KeyDeleteGroups},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleDeleteGroups(r) }, needs: needs(mayDeleteGroup)},
		{API: network.API{Key: protocol.KeyElectLeaders},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleElectLeaders(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyIncrementalAlterConfigs}, handle: func(h *handlers, r *network.Request) {
			h.admin.HandleIncrementalAlterConfigs(r)
		}, needs: needs(mayAlterTopicConfigs, mayAlterClusterConfigs, mayAlterGroupConfigs, mayAlterCluster)},
		{API: network.API{Key: protocol.KeyAlterPartitionReassignments},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterPartitionReassignments(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyListPartitionReassignments, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleListPartitionReassignments(r) }, needs: needs(mayDescribeCluster)},
		{API: network.API{Key: protocol.KeyOffsetDelete},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleOffsetDelete(r) }, needs: needs(mayDeleteGroup, mayReadTopic)},
		{API: network.API{Key: protocol.KeyDescribeClientQuotas, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeClientQuotas(r) }, needs: needs(mayDescribeClusterConfigs)},
		{API: network.API{Key: protocol.KeyAlterClientQuotas},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterClientQuotas(r) }, needs: needs(mayAlterClusterConfigs)},
		{API: network.API{Key: protocol.KeyDescribeUserSCRAMCredentials, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeUserSCRAMCredentials(r) }, needs: needs(mayDescribeCluster)},
		{API: network.API{Key: protocol.KeyAlterUserSCRAMCredentials},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleAlterUserSCRAMCredentials(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyDescribeQuorum},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeQuorum(r) }, needs: needs(mayDescribeCluster)},
		{API: network.API{Key: protocol.KeyUpdateFeatures},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleUpdateFeatures(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyDescribeCluster},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeCluster(r) }, needs: needs(mayDescribeCluster)},
		{API: network.API{Key: protocol.KeyDescribeProducers, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeProducers(r) }, needs: needs(mayReadTopic)},
		{API: network.API{Key: protocol.KeyUnregisterBroker},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleUnregisterBroker(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyDescribeTransactions, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.transactions.HandleDescribeTransactions(r) }, needs: needs(mayDescribeTxn, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyListTransactions, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.transactions.HandleListTransactions(r) }, needs: needs(mayDescribeTxn)},
		{API: network.API{Key: protocol.KeyConsumerGroupHeartbeat},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleConsumerGroupHeartbeat(r) }, needs: needs(mayReadGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyConsumerGroupDescribe, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleConsumerGroupDescribe(r) }, needs: needs(mayDescribeGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyGetTelemetrySubscriptions}, handle: (*handlers).handleGetTelemetrySubscriptions},
		{API: network.API{Key: protocol.KeyPushTelemetry}, handle: (*handlers).handlePushTelemetry},
		{API: network.API{Key: protocol.KeyListConfigResources, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleListConfigResources(r) }, needs: needs(mayDescribeClusterConfigs)},
		{API: network.API{Key: protocol.KeyDescribeTopicPartitions, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleDescribeTopicPartitions(r) }, needs: needs(mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyShareGroupHeartbeat},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleShareGroupHeartbeat(r) }, needs: needs(mayReadGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyShareGroupDescribe, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleShareGroupDescribe(r) }, needs: needs(mayDescribeGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyShareFetch}, handle: func(h *handlers, r *network.Request) { h.shares.HandleShareFetch(r) },
			needs: needs(mayReadGroup, mayReadTopic)},
		{API: network.API{Key: protocol.KeyShareAcknowledge},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleShareAcknowledge(r) }, needs: needs(mayReadGroup, mayReadTopic)},
		{API: network.API{Key: protocol.KeyRemoveRaftVoter},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleRemoveRaftVoter(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyInitializeShareGroupState, Multiplexed: true},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleInitializeShareGroupState(r) }, needs: needs(mayActAsBroker)},
		{API: network.API{Key: protocol.KeyReadShareGroupState, Multiplexed: true},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleReadShareGroupState(r) }, needs: needs(mayActAsBroker)},
		{API: network.API{Key: protocol.KeyWriteShareGroupState, Multiplexed: true},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleWriteShareGroupState(r) }, needs: needs(mayActAsBroker)},
		{API: network.API{Key: protocol.KeyDeleteShareGroupState, Multiplexed: true},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleDeleteShareGroupState(r) }, needs: needs(mayActAsBroker)},
		{API: network.API{Key: protocol.KeyReadShareGroupStateSummary, Multiplexed: true},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleReadShareGroupStateSummary(r) }, needs: needs(mayActAsBroker)},
		{API: network.API{Key: protocol.KeyStreamsGroupHeartbeat}, handle: func(h *handlers, r *network.Request) {
			h.groupAPIs.HandleStreamsGroupHeartbeat(r)
		}, needs: needs(mayReadGroup, mayDescribeTopic, mayCreateCluster, mayCreateTopic)},
		{API: network.API{Key: protocol.KeyStreamsGroupDescribe, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleStreamsGroupDescribe(r) }, needs: needs(mayDescribeGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyDescribeShareGroupOffsets, Repeatable: true},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleDescribeShareGroupOffsets(r) }, needs: needs(mayDescribeGroup, mayDescribeTopic)},
		{API: network.API{Key: protocol.KeyAlterShareGroupOffsets},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleAlterShareGroupOffsets(r) }, needs: needs(mayReadGroup, mayReadTopic)},
		{API: network.API{Key: protocol.KeyDeleteShareGroupOffsets},
			handle: func(h *handlers, r *network.Request) { h.shares.HandleDeleteShareGroupOffsets(r) }, needs: needs(mayDeleteGroup, mayReadTopic)},
		{API: network.API{Key: protocol.KeyStreamsGroupTopologyDescriptionUpdate},
			handle: func(h *handlers, r *network.Request) { h.groupAPIs.HandleStreamsGroupTopologyDescriptionUpdate(r) }, needs: needs(mayReadGroup)},
		{API: network.API{Key: protocol.KeyUnregisterController},
			handle: func(h *handlers, r *network.Request) { h.admin.HandleUnregisterController(r) }, needs: needs(mayAlterCluster)},
		{API: network.API{Key: protocol.KeyAdmin}, handle: (*handlers).handleAdmin, needs: methodPermissions()},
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
type apiIndex [network.APISlots]*api

func newAPIIndex(rows []api) *apiIndex {
	var index apiIndex
	for i := range rows {
		index[network.Slot(rows[i].Key)] = &rows[i]
	}
	return &index
}

func (x *apiIndex) lookup(key int16) *api { return x[network.Slot(key)] }

// interceptAll wraps every handler in the table. Each request then goes to intercept, together with its original handler.
func (h *handlers) interceptAll(intercept func(r *network.Request, handle func(*network.Request))) {
	for i := range h.table {
		handle := h.table[i].handle
		bound := func(r *network.Request) { handle(h, r) } // allocated once here, rather than for each request
		h.table[i].handle = func(_ *handlers, r *network.Request) { intercept(r, bound) }
	}
}
