package brokertest

import (
	"reflect"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// errorResponse returns the response with which Apache Kafka fails a whole request. The error is at the top level if the
// version has a field for it, else it is repeated for each resource in the request.
//
// Requests and responses identify resources by fields with the same names, so the response is built from the request by
// reflection. A test compares the results with those of Apache Kafka in testdata/error_responses.txt.
func errorResponse(req kmsg.Request, code protocol.ErrorCode) kmsg.Response {
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	to, from := reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem()
	atTop := false
	for _, f := range schema.Lookup(req.Key()).Response.Fields {
		atTop = atTop || (f.Name == "ErrorCode" && f.Versions.Contain(req.GetVersion()))
	}
	if !atTop || hasTopAndResourceErrors(req) {
		fillErrors(to, from, code)
	}
	setErrorField(to, code)
	switch resp := resp.(type) {
	case *kmsg.FetchResponse:
		resp.SessionID = req.(*kmsg.FetchRequest).SessionID
		setEmptyFetchFields(resp)
	case *kmsg.CreateTopicsResponse:
		for i := range resp.Topics {
			resp.Topics[i].Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		}
	case *kmsg.OffsetFetchResponse:
		for i := range resp.Topics {
			for j := range resp.Topics[i].Partitions {
				resp.Topics[i].Partitions[j].Metadata = new(string)
			}
		}
	case *kmsg.DeleteTopicsResponse:
		for _, name := range req.(*kmsg.DeleteTopicsRequest).TopicNames {
			t := kmsg.NewDeleteTopicsResponseTopic()
			t.Topic, t.ErrorCode = &name, int16(code)
			resp.Topics = append(resp.Topics, t)
		}
	case *kmsg.FindCoordinatorResponse:
		for _, key := range req.(*kmsg.FindCoordinatorRequest).CoordinatorKeys {
			c := kmsg.NewFindCoordinatorResponseCoordinator()
			c.Key = key
			c.ErrorCode = int16(code)
			c.NodeID = -1
			c.Port = -1
			resp.Coordinators = append(resp.Coordinators, c)
		}
	}
	return resp
}

// isFetchSessionError reports whether an error concerns a whole fetch session.
func isFetchSessionError(code protocol.ErrorCode) bool {
	return code == protocol.ErrFetchSessionIDNotFound || code == protocol.ErrInvalidFetchSessionEpoch || code == protocol.ErrFetchSessionTopicIDError
}

// fetchErrorResponse returns a Fetch response in which every partition has the error. Clients act on partition errors,
// whereas a top-level error would only make them start a new fetch session.
func fetchErrorResponse(req *kmsg.FetchRequest, code protocol.ErrorCode) kmsg.Response {
	resp := kmsg.NewPtrFetchResponse()
	resp.SetVersion(req.Version)
	fillErrors(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem(), code)
	setEmptyFetchFields(resp)
	return resp
}

func setEmptyFetchFields(resp *kmsg.FetchResponse) {
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			p := &resp.Topics[i].Partitions[j]
			p.HighWatermark, p.RecordBatches, p.AbortedTransactions = -1, []byte{}, []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
		}
	}
}

// hasTopAndResourceErrors reports whether the error is both at the top level and in each resource of the request.
func hasTopAndResourceErrors(req kmsg.Request) bool {
	switch req.(type) {
	case *kmsg.FetchRequest:
		return req.GetVersion() < 13 // for clients that ignore the top-level error
	case *kmsg.MetadataRequest, *kmsg.ElectLeadersRequest, *kmsg.AlterPartitionAssignmentsRequest:
		return true
	}
	return false
}

// unknown lists the response fields that are set to -1 if there is an error.
var unknown = map[string]bool{"BaseOffset": true, "LowWatermark": true, "NumPartitions": true, "ReplicationFactor": true,
	"NodeID": true, "Port": true, "ProducerID": true, "ProducerEpoch": true, "LeaderEpoch": true, "Offset": true, "Generation": true}

// setErrorField sets the error in one struct of a response, and reports whether the struct has a field for it.
func setErrorField(to reflect.Value, code protocol.ErrorCode) (marked bool) {
	for i := range to.NumField() {
		field, name := to.Field(i), to.Type().Field(i).Name
		if name == "ErrorCode" {
			field.SetInt(int64(code))
			marked = true
		} else if unknown[name] && field.CanInt() {
			field.SetInt(-1)
		}
	}
	return marked
}

// fillErrors adds one element to the arrays of a response for each element in the matching arrays of the request. Each new
// element gets the identifying fields of the request's element, and the error. If an element has no error field, the
// elements of its nested arrays get the error instead.
func fillErrors(to, from reflect.Value, code protocol.ErrorCode) {
	for i := range to.NumField() {
		field := to.Field(i)
		source := from.FieldByName(to.Type().Field(i).Name)
		if !source.IsValid() || field.Kind() != reflect.Slice || field.Type().Elem().Kind() != reflect.Struct || source.Kind() != reflect.Slice {
			continue
		}
		field.SetZero()
		for j := range source.Len() {
			element, asked := reflect.New(field.Type().Elem()), source.Index(j)
			element.Interface().(interface{ Default() }).Default()
			marked := setErrorField(element.Elem(), code)
			copyIdentifyingFields(element.Elem(), asked)
			if !marked {
				fillErrors(element.Elem(), asked, code)
			}
			field.Set(reflect.Append(field, element.Elem()))
		}
	}
}

// names are the fields by which a request names a resource.
var names = []string{"Topic", "TopicID", "Partition", "Group", "TransactionalID", "ResourceType", "ResourceName", "MemberID", "InstanceID"}

// copyIdentifyingFields copies the identifying fields of a request element. If that element is a plain string or number, its value is
// copied.
func copyIdentifyingFields(to, from reflect.Value) {
	for _, name := range names {
		field, source := to.FieldByName(name), from
		if !field.IsValid() {
			continue
		}
		if from.Kind() == reflect.Struct {
			source = from.FieldByName(name)
		}
		switch {
		case !source.IsValid():
		case source.Type() == field.Type():
			field.Set(source)
		case field.Kind() == reflect.Pointer && source.Type() == field.Type().Elem():
			field.Set(reflect.New(source.Type()))
			field.Elem().Set(source)
		}
	}
}

// noErrorResponse lists the APIs whose error responses errorResponse cannot build, and the APIs that only brokers use among
// themselves. A Rule cannot respond to them with an error.
var noErrorResponse = map[int16]bool{
	protocol.KeyLeaderAndISR: true, protocol.KeyStopReplica: true, protocol.KeyUpdateMetadata: true, protocol.KeyControlledShutdown: true,
	protocol.KeyWriteTxnMarkers: true, protocol.KeyCreateACLs: true, protocol.KeyDeleteACLs: true, protocol.KeyAlterReplicaLogDirs: true,
	protocol.KeyCreateDelegationToken: true, protocol.KeyListPartitionReassignments: true, protocol.KeyAlterClientQuotas: true,
	protocol.KeyDescribeUserSCRAMCredentials: true, protocol.KeyAlterUserSCRAMCredentials: true, protocol.KeyDescribeTransactions: true,
	protocol.KeyShareGroupDescribe: true, protocol.KeyReadShareGroupStateSummary: true, protocol.KeyStreamsGroupHeartbeat: true,
	protocol.KeyDescribeShareGroupOffsets: true,
}
