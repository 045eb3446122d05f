package network

import (
	"encoding/binary"
	"errors"
	"reflect"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rejectionMemoryBytes is how much memory the decoded request of an unauthenticated client may take. The request is
// decoded only to reject it with a response of its own API.
const rejectionMemoryBytes = 64 << 10

var errNoRejectionResponse = errors.New("the request cannot be decoded, or has a version that is not served")

// rejectionResponse builds the response to a request that arrived where a SASL token was expected, and stores it in v.Response. As in
// Apache Kafka, the response belongs to the request's own API, and has v.Code for every resource that the request names. If the request
// cannot be decoded, rejectionResponse returns an error, and the connection is closed at once without a response.
func (c *Conn) rejectionResponse(frame []byte, v *auth.Verdict) error {
	h := v.Header
	a := c.handler.API(h.Key)
	if a == nil || !a.Serves(h.Version) || h.BodyPos > len(frame) {
		return errNoRejectionResponse
	}
	body := frame[h.BodyPos:]
	if _, err := schema.Check(h.Key, h.Version, body, schema.Limits{MemoryBytes: rejectionMemoryBytes}); err != nil {
		return err
	}
	req := protocol.RequestForKey(h.Key)
	if req == nil {
		return errNoRejectionResponse
	}
	req.SetVersion(h.Version)
	if err := req.ReadFrom(append([]byte(nil), body...)); err != nil {
		return err
	}
	if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
		return nil // acks=0 gets no response
	}
	resp := req.ResponseKind()
	resp.SetVersion(h.Version)
	fillRejection(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem(), v.Code, v.Err.Error())
	if fetch, ok := resp.(*kmsg.FetchResponse); ok && h.Version >= 13 {
		fetch.Topics = nil
	}
	r := &Request{Key: h.Key, Version: h.Version, CorrelationID: h.CorrelationID}
	response, err := protocol.AppendResponse(r.BeginResponse(resp.IsFlexible()), resp)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(response, uint32(len(response)-4))
	v.Response = response
	return nil
}

// identifyingFields are the fields of a response that name the resource it is about.
var identifyingFields = map[string]bool{"Topic": true, "TopicID": true, "Name": true,
	"Partition": true, "Group": true, "ResourceType": true, "ResourceName": true,
	"SessionID": true, "Type": true, "TransactionalID": true, "ProducerID": true, "Feature": true, "User": true}

// leaderFields are the fields of a response that name a leader or a coordinator. fillRejection sets them to -1, because their default is
// often 0, which a client would read as a valid id.
var leaderFields = map[string]bool{"LeaderID": true, "LeaderEpoch": true, "NodeID": true}

// fillRejection fills in a response, or a part of one, from the same part of the request: the error code, the message, and
// one entry for each resource that the request lists.
func fillRejection(resp, req reflect.Value, code protocol.ErrorCode, message string) {
	if f := resp.Addr().MethodByName("Default"); f.IsValid() {
		f.Call(nil)
	}
	for i := range resp.NumField() {
		name, out := resp.Type().Field(i).Name, resp.Field(i)
		switch {
		case name == "ErrorCode":
			out.SetInt(int64(code))
			continue
		case name == "ErrorMessage" && out.Type() == reflect.TypeFor[*string]():
			out.Set(reflect.ValueOf(&message))
			continue
		case name == "CurrentLeader":
			fillRejection(out, reflect.ValueOf(struct{}{}), code, message)
			continue
		case leaderFields[name] && out.CanInt():
			out.SetInt(-1)
			continue
		}
		in := req.FieldByName(name)
		if !in.IsValid() {
			continue
		}
		switch {
		case out.Kind() == reflect.Slice && out.Type().Elem().Kind() == reflect.Struct && in.Kind() == reflect.Slice:
			out.Set(reflect.MakeSlice(out.Type(), in.Len(), in.Len()))
			for n := range in.Len() {
				if in.Index(n).Kind() == reflect.Struct {
					fillRejection(out.Index(n), in.Index(n), code, message)
				} else {
					fillRejectionElement(out.Index(n), in.Index(n), code, message)
				}
			}
		case !identifyingFields[name]:
		case out.Type() == in.Type():
			out.Set(in)
		case out.Kind() == reflect.Pointer && out.Type().Elem() == in.Type():
			p := reflect.New(in.Type())
			p.Elem().Set(in)
			out.Set(p)
		case in.Kind() == reflect.Pointer && in.Type().Elem() == out.Type() && !in.IsNil():
			out.Set(in.Elem())
		}
	}
}

// fillRejectionElement is fillRejection for a request that lists bare names or numbers instead of structs.
func fillRejectionElement(resp, req reflect.Value, code protocol.ErrorCode, message string) {
	fillRejection(resp, reflect.ValueOf(struct{}{}), code, message)
	for i := range resp.NumField() {
		if out := resp.Field(i); identifyingFields[resp.Type().Field(i).Name] && out.Type() == req.Type() {
			out.Set(req)
			return
		}
	}
}
