package broker_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiVersions asks by v5 for a cluster and a node.
func apiVersions(w *fixture.Wire, clusterID *string, nodeID int32) *kmsg.ApiVersionsResponse {
	req := kmsg.NewPtrApiVersionsRequest()
	req.SetVersion(5)
	req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
	req.ClusterID, req.NodeID = clusterID, nodeID
	return w.Call(req).(*kmsg.ApiVersionsResponse)
}

// The responses are Apache Kafka 4.4.0's.
func TestAPIVersionsChecksClusterAndNode(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.SetVersion(12)
	known := w.Call(metadata).(*kmsg.MetadataResponse)
	cluster, node := known.ClusterID, known.Brokers[0].NodeID
	other, empty := "other", ""
	for _, tt := range []struct {
		name    string
		cluster *string
		node    int32
		want    protocol.ErrorCode
	}{
		{"neither", nil, -1, protocol.None},
		{"both right", cluster, node, protocol.None},
		{"cluster alone", cluster, -1, protocol.ErrInvalidRequest},
		{"node alone", nil, node, protocol.ErrInvalidRequest},
		{"another cluster", &other, node, protocol.ErrRebootstrapRequired},
		{"empty cluster", &empty, node, protocol.ErrRebootstrapRequired},
		{"another node", cluster, node + 1, protocol.ErrRebootstrapRequired},
		{"node -2", cluster, -2, protocol.ErrRebootstrapRequired},
	} {
		resp := apiVersions(w, tt.cluster, tt.node)
		if protocol.ErrorCode(resp.ErrorCode) != tt.want || (len(resp.ApiKeys) > 0) != (tt.want == protocol.None) {
			t.Errorf("%s: %v with %d APIs, want %v", tt.name, protocol.ErrorCode(resp.ErrorCode), len(resp.ApiKeys), tt.want)
		}
	}
}

func TestAPIVersionsChecksClusterAfterAuthentication(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...))
	other := "other"
	if resp := apiVersions(w, &other, 1); resp.ErrorCode != 0 || len(resp.ApiKeys) == 0 {
		t.Errorf("before authentication: %v", protocol.ErrorCode(resp.ErrorCode))
	}
	w.Authenticate("alice", "secret")
	if resp := apiVersions(w, &other, 1); protocol.ErrorCode(resp.ErrorCode) != protocol.ErrRebootstrapRequired {
		t.Errorf("after it: %v", protocol.ErrorCode(resp.ErrorCode))
	}
}

func TestUnregisterController(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	active := inspect.Store(b).Image().ControllerID()
	for id, want := range map[int32]protocol.ErrorCode{active: protocol.ErrInvalidRequest,
		active + 1: protocol.ErrControllerIDNotRegistered, -1: protocol.ErrControllerIDNotRegistered} {
		req := kmsg.NewPtrUnregisterControllerRequest()
		req.ControllerID = id
		if resp := w.Call(req).(*kmsg.UnregisterControllerResponse); protocol.ErrorCode(resp.ErrorCode) != want || resp.ErrorMessage == nil {
			t.Errorf("controller %d: %+v, want %v", id, resp, want)
		}
	}
}

func TestDeleteGroupsOfVersion3HasNoMessages(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	req := kmsg.NewPtrDeleteGroupsRequest()
	req.SetVersion(3)
	req.Groups = []string{"none"}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKey = "none"
	var resp *kmsg.DeleteGroupsResponse
	testkit.Eventually(t, "the group coordinator", func() bool { // the coordinator has loaded the group's partition
		w.Call(find)
		resp = w.Call(req).(*kmsg.DeleteGroupsResponse)
		return len(resp.Groups) != 1 || !protocol.ErrorCode(resp.Groups[0].ErrorCode).Retriable()
	})
	if len(resp.Groups) != 1 || protocol.ErrorCode(resp.Groups[0].ErrorCode) != protocol.ErrGroupIDNotFound || resp.Groups[0].ErrorMessage != nil {
		t.Errorf("%+v", resp)
	}
}

func TestRejectedTxnOffsetCommitKeepsTopicIDs(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t, fixture.AuthorizerOption))
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.SetVersion(6)
	req.TransactionalID, req.Group = "x", "g"
	topic := kmsg.NewTxnOffsetCommitRequestTopic()
	topic.TopicID = [16]byte{1}
	topic.Partitions = []kmsg.TxnOffsetCommitRequestTopicPartition{kmsg.NewTxnOffsetCommitRequestTopicPartition()}
	req.Topics = append(req.Topics, topic)
	resp := w.Call(req).(*kmsg.TxnOffsetCommitResponse)
	if len(resp.Topics) != 1 || resp.Topics[0].TopicID != topic.TopicID ||
		protocol.ErrorCode(resp.Topics[0].Partitions[0].ErrorCode) != protocol.ErrTransactionalIDAuthorizationFailed {
		t.Errorf("%+v", resp)
	}
}

// The broker caches the encoded response. The next response must show a change of the metadata.
func TestAPIVersionsFollowsTheFeatures(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	level := func() (epoch int64, level int16) {
		resp := apiVersions(w, nil, -1)
		for _, f := range resp.FinalizedFeatures {
			if f.Name == "transaction.version" {
				level = f.MaxVersionLevel
			}
		}
		return resp.FinalizedFeaturesEpoch, level
	}
	epoch, before := level()
	if before != 2 {
		t.Fatalf("transaction.version is %d", before)
	}
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.SetVersion(1)
	update := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
	update.Feature, update.MaxVersionLevel, update.UpgradeType = "transaction.version", 1, 2
	req.FeatureUpdates = append(req.FeatureUpdates, update)
	if resp := w.Call(req).(*kmsg.UpdateFeaturesResponse); resp.ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	if newEpoch, after := level(); after != 1 || newEpoch <= epoch {
		t.Errorf("after the change: level %d, epoch %d after %d", after, newEpoch, epoch)
	}
}

// Responses to UpdateFeatures are those of Apache Kafka 4.4.0. What kafka-features.sh upgrade --release-version 4.4 sends is accepted.
func TestUpdateFeatures(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	const up, down, unsafe = 1, 2, 3
	type update struct {
		name  string
		level int16
		kind  int8
	}
	for _, tt := range []struct {
		updates []update
		message string // without what is before the reason
	}{
		{[]update{{"eligible.leader.replicas.version", 1, up}, {"group.version", 1, up}, {"kraft.version", 1, up}, {"metadata.version", 33, up},
			{"share.version", 2, up}, {"streams.version", 1, up}, {"transaction.version", 2, up}}, ""},
		{[]update{{"eligible.leader.replicas.version", 0, down}}, ""},
		{[]update{{"kraft.version", 0, down}}, "Invalid update version 0 for feature kraft.version. Can't downgrade the version of this feature."},
		{[]update{{"metadata.version", 32, up}}, "Invalid update version 32 for feature metadata.version. " +
			"Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."},
		{[]update{{"metadata.version", 32, down}},
			"Unsupported metadata.version downgrade from 33 to 32. Refusing to perform the requested downgrade because it might delete metadata information."},
		{[]update{{"metadata.version", 7, unsafe}},
			"Unsupported metadata.version downgrade from 33 to 7. Unsafe metadata downgrade is not supported in this version."},
		{[]update{{"group.version", 1, up}, {"nonsense", 1, up}, {"share.version", 2, up}},
			"Invalid update version 1 for feature nonsense. Local controller 1 does not support this feature."},
	} {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.SetVersion(2)
		for _, u := range tt.updates {
			feature := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
			feature.Feature, feature.MaxVersionLevel, feature.UpgradeType = u.name, u.level, u.kind
			req.FeatureUpdates = append(req.FeatureUpdates, feature)
		}
		resp := w.Call(req).(*kmsg.UpdateFeaturesResponse)
		message := ""
		if resp.ErrorMessage != nil {
			message = strings.TrimPrefix(*resp.ErrorMessage, "The update failed for all features since the following feature had an error: ")
		}
		if message != tt.message || (resp.ErrorCode != 0) != (tt.message != "") {
			t.Errorf("%v: error %d, %q; want %q", tt.updates, resp.ErrorCode, message, tt.message)
		}
	}
}

// A new cluster has the same feature levels as a new cluster of Apache Kafka 4.4.0, and our own feature.
func TestNewClusterFeatures(t *testing.T) {
	resp := apiVersions(fixture.Dial(t, brokertest.Start(t)), nil, -1)
	supported, finalized := map[string][2]int16{}, map[string]int16{}
	for _, f := range resp.SupportedFeatures {
		supported[f.Name] = [2]int16{f.MinVersion, f.MaxVersion}
	}
	for _, f := range resp.FinalizedFeatures {
		finalized[f.Name] = f.MaxVersionLevel
	}
	if want := map[string][2]int16{"barnabas.metadata.version": {1, 1}, "eligible.leader.replicas.version": {0, 1},
		"group.version": {0, 1}, "kraft.version": {0, 1}, "metadata.version": {7, 33}, "share.version": {0, 2},
		"streams.version": {0, 1}, "transaction.version": {0, 2}}; !maps.Equal(supported, want) {
		t.Errorf("supported: %v, want %v", supported, want)
	}
	if want := map[string]int16{"barnabas.metadata.version": 1, "eligible.leader.replicas.version": 1,
		"group.version": 1, "metadata.version": 33, "share.version": 2, "streams.version": 1, "transaction.version": 2}; !maps.Equal(finalized, want) {
		t.Errorf("finalized: %v, want %v", finalized, want)
	}
}
