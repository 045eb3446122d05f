package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// denials has, for each API, the response to a principal without ACLs (apis.md §6). It is an error code that some part of
// the response must have, and no part may have another one. It is None if the response silently leaves out names, or if the
// API needs no permissions.
var denials = map[int16]func(version int16) protocol.ErrorCode{
	protocol.KeyAdmin:           nil, // each method has permissions of its own; see TestEachMethodNeedsEachOfItsPermissions
	protocol.KeyProduce:         always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyFetch:           always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyListOffsets:     always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyMetadata:        always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyOffsetCommit:    always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyOffsetFetch:     always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyFindCoordinator: always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyJoinGroup:       always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyHeartbeat:       always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyLeaveGroup:      always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeySyncGroup:       always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyDescribeGroups:  always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyListGroups:      always(protocol.None),
	protocol.KeySASLHandshake:   always(protocol.ErrIllegalSASLState),
	protocol.KeyAPIVersions:     always(protocol.None),
	protocol.KeyCreateTopics:    always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyDeleteTopics:    always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyDeleteRecords:   always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyInitProducerID:  always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyAddPartitionsToTxn: func(version int16) protocol.ErrorCode {
		if version >= 4 {
			return protocol.ErrClusterAuthorizationFailed
		}
		return protocol.ErrTransactionalIDAuthorizationFailed
	},
	protocol.KeyAddOffsetsToTxn:                       always(protocol.ErrTransactionalIDAuthorizationFailed),
	protocol.KeyEndTxn:                                always(protocol.ErrTransactionalIDAuthorizationFailed),
	protocol.KeyWriteTxnMarkers:                       always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyTxnOffsetCommit:                       always(protocol.ErrTransactionalIDAuthorizationFailed),
	protocol.KeyDescribeTransactions:                  always(protocol.ErrTransactionalIDAuthorizationFailed),
	protocol.KeyListTransactions:                      always(protocol.None),
	protocol.KeyOffsetForLeaderEpoch:                  always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyDescribeACLs:                          always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyCreateACLs:                            always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDeleteACLs:                            always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDescribeConfigs:                       always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyAlterConfigs:                          always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyAlterReplicaLogDirs:                   always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDescribeLogDirs:                       from(3, protocol.ErrClusterAuthorizationFailed),
	protocol.KeySASLAuthenticate:                      always(protocol.ErrIllegalSASLState),
	protocol.KeyCreatePartitions:                      always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyCreateDelegationToken:                 always(protocol.ErrDelegationTokenRequestNotAllowed), // over plaintext
	protocol.KeyRenewDelegationToken:                  always(protocol.ErrDelegationTokenRequestNotAllowed),
	protocol.KeyExpireDelegationToken:                 always(protocol.ErrDelegationTokenRequestNotAllowed),
	protocol.KeyDescribeDelegationToken:               always(protocol.ErrDelegationTokenRequestNotAllowed),
	protocol.KeyDeleteGroups:                          always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyElectLeaders:                          always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyIncrementalAlterConfigs:               always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyAlterPartitionReassignments:           always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyListPartitionReassignments:            always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyOffsetDelete:                          always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyDescribeClientQuotas:                  always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyAlterClientQuotas:                     always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDescribeUserSCRAMCredentials:          always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyAlterUserSCRAMCredentials:             always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyUpdateFeatures:                        always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDescribeCluster:                       always(protocol.None),
	protocol.KeyDescribeQuorum:                        always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyUnregisterBroker:                      always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyRemoveRaftVoter:                       always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyUnregisterController:                  always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDescribeProducers:                     always(protocol.ErrTopicAuthorizationFailed),
	protocol.KeyConsumerGroupHeartbeat:                always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyConsumerGroupDescribe:                 always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyStreamsGroupHeartbeat:                 always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyStreamsGroupDescribe:                  always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyStreamsGroupTopologyDescriptionUpdate: always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyShareGroupHeartbeat:                   always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyShareGroupDescribe:                    always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyShareFetch:                            always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyShareAcknowledge:                      always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyInitializeShareGroupState:             always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyReadShareGroupState:                   always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyWriteShareGroupState:                  always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDeleteShareGroupState:                 always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyReadShareGroupStateSummary:            always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDescribeShareGroupOffsets:             always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyAlterShareGroupOffsets:                always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyDeleteShareGroupOffsets:               always(protocol.ErrGroupAuthorizationFailed),
	protocol.KeyGetTelemetrySubscriptions:             nil, // any client may ask, and each response is different
	protocol.KeyPushTelemetry:                         nil,
	protocol.KeyListConfigResources:                   always(protocol.ErrClusterAuthorizationFailed),
	protocol.KeyDescribeTopicPartitions:               always(protocol.ErrTopicAuthorizationFailed),
}

func always(code protocol.ErrorCode) func(int16) protocol.ErrorCode {
	return func(int16) protocol.ErrorCode { return code }
}

func from(first int16, code protocol.ErrorCode) func(int16) protocol.ErrorCode {
	return func(version int16) protocol.ErrorCode {
		if version < first {
			return protocol.None
		}
		return code
	}
}

// Names of equal length, so that two responses can be compared byte for byte.
const (
	hiddenName  = "name-that-is-there"
	missingName = "name-that-is-not-x"
)

func TestAPrincipalWithoutACLsIsDeniedByEveryAPIInEveryVersion(t *testing.T) {
	b := brokertest.Start(t, fixture.AuthorizerOption)
	store := inspect.Store(b)
	made, err := store.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: hiddenName, Partitions: 1, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	versions := kmsg.NewPtrApiVersionsRequest()
	for _, api := range fixture.Dial(t, b).Call(versions).(*kmsg.ApiVersionsResponse).ApiKeys {
		want, known := denials[api.ApiKey]
		if !known {
			t.Errorf("%s: the sweep does not know what a principal without ACLs gets", protocol.APIName(api.ApiKey))
		}
		if want == nil {
			continue
		}
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			t.Run(fmt.Sprintf("%s/v%d", protocol.APIName(api.ApiKey), version), func(t *testing.T) {
				before := store.Image().Version()
				hidden := sweepCall(t, b, sweep.Request(api.ApiKey, version, hiddenName))
				missing := sweepCall(t, b, sweep.Request(api.ApiKey, version, missingName))
				checkRejection(t, hidden, want(version))
				sweep.EachNode(hidden, func(field string, id int32) {
					if id != -1 && id != 1 {
						t.Errorf("%s names node %d, which does not exist", field, id)
					}
				})
				if after := store.Image().Version(); after != before {
					t.Errorf("the metadata went from version %d to %d", before, after)
				}
				there := bytes.ReplaceAll(hidden.AppendTo(nil), []byte(hiddenName), []byte(missingName))
				if !bytes.Equal(there, missing.AppendTo(nil)) {
					t.Errorf("the response reveals that the resource exists: %+v; for a missing one: %+v", hidden, missing)
				}
			})
		}
	}
}

// A Produce request with acks=0 has no response, so the broker denies it by closing the connection.
func TestAProduceWithoutAcksThatIsNotAllowedClosesItsConnection(t *testing.T) {
	b := brokertest.Start(t, fixture.AuthorizerOption)
	w := fixture.Dial(t, b)
	req := sweep.Request(protocol.KeyProduce, 9, missingName).(*kmsg.ProduceRequest)
	req.Acks = 0
	w.Send(req)
	if _, _, err := w.Receive(); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("got %v, want the end of the connection", err)
	}
}

func sweepCall(t *testing.T, b *brokertest.Broker, req kmsg.Request) kmsg.Response {
	t.Helper()
	w := fixture.Dial(t, b)
	defer w.Conn.Close()
	return w.Call(req)
}

// checkRejection checks that some part of a response has the error code want, and that all other parts have that code or
// none. If want is None, the response must not have any names.
func checkRejection(t *testing.T, resp kmsg.Response, want protocol.ErrorCode) {
	t.Helper()
	seen := map[protocol.ErrorCode]int{}
	errorCodes(reflect.ValueOf(resp).Elem(), seen)
	for code, count := range seen {
		if code != want && code != protocol.None {
			t.Errorf("%d parts of the response carry %v, want %v: %+v", count, code, want, resp)
		}
	}
	if want != protocol.None && seen[want] == 0 {
		t.Errorf("no part of the response carries %v: %+v", want, resp)
	}
	if bytes.Contains(resp.AppendTo(nil), []byte(hiddenName)) && want == protocol.None {
		t.Errorf("the response names what the principal may not know: %+v", resp)
	}
}

func errorCodes(v reflect.Value, seen map[protocol.ErrorCode]int) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name == "ErrorCode" {
				seen[protocol.ErrorCode(v.Field(i).Int())]++
				continue
			}
			errorCodes(v.Field(i), seen)
		}
	case reflect.Slice:
		for i := range v.Len() {
			errorCodes(v.Index(i), seen)
		}
	case reflect.Pointer:
		if !v.IsNil() {
			errorCodes(v.Elem(), seen)
		}
	}
}

// A principal with an ACL for everything on every resource is never denied. So the table lists all permissions that the
// handlers ask for.
func TestAPrincipalWithAllACLsIsDeniedByNoAPI(t *testing.T) {
	b := brokertest.Start(t, fixture.AuthorizerOption)
	store := inspect.Store(b)
	var acls []metadata.ACL
	for kind, name := range map[acl.ResourceType]string{2: "*", 3: "*", 4: "kafka-cluster", 5: "*"} {
		acls = append(acls, metadata.ACL{ResourceType: kind, ResourceName: name, PatternType: 3, Principal: "User:ANONYMOUS", Host: "*", Operation: 2, Permission: 3})
	}
	if errs, err := store.CreateACLs(t.Context(), acls); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
	fixture.CreateTopic(t, b, hiddenName)
	for _, api := range fixture.Dial(t, b).Call(kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		if denials[api.ApiKey] == nil || api.ApiKey == protocol.KeyDeleteACLs {
			continue // the ACLs themselves stay
		}
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			seen := map[protocol.ErrorCode]int{}
			resp := sweepCall(t, b, sweep.Request(api.ApiKey, version, hiddenName))
			errorCodes(reflect.ValueOf(resp).Elem(), seen)
			for _, code := range []protocol.ErrorCode{protocol.ErrTopicAuthorizationFailed, protocol.ErrGroupAuthorizationFailed,
				protocol.ErrClusterAuthorizationFailed, protocol.ErrTransactionalIDAuthorizationFailed} {
				if seen[code] > 0 {
					t.Errorf("%s v%d: %+v", protocol.APIName(api.ApiKey), version, resp)
				}
			}
		}
	}
}
