package network

import (
	"errors"
	"reflect"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxCodeFailures limits how many failures with the same error code are recorded for one request.
const maxCodeFailures = 8

// Failure is an error code of a response, together with the resource that it concerns and its reason.
type Failure struct {
	Code protocol.ErrorCode
	Names
	Reason error // the broker's own reason, or the message of the response; may be nil
}

// Names identify the resource that an error code concerns. They come from the response and from its request. Each may be empty.
type Names struct {
	Topic, Group, InstanceID, TransactionalID string
	TopicID                                   protocol.UUID
}

// Explain records in Outcome.Failures which resource an error code of the response concerns, and why the error occurred. [Request.Reply]
// does that itself, with the names and messages in the response. So a handler needs Explain only if it encodes the response itself, or
// knows a better reason. The handler must call Explain before it responds.
func (r *Request) Explain(code protocol.ErrorCode, names Names, reason error) {
	if r.shouldRecordFailure(code, names) {
		r.Outcome.Failures = append(r.Outcome.Failures, Failure{code, names, reason})
	}
}

// ExplainStatus is like Explain, for a failure that the response reports without an error code, such as a status in the heartbeat of a
// streams group. The argument code is the error code that is nearest in meaning.
func (r *Request) ExplainStatus(code protocol.ErrorCode, names Names, reason error) {
	r.Outcome.Status = code
	r.Explain(code, names, reason)
}

// shouldRecordFailure reports whether a failure should be recorded: its code is not NONE, it is not recorded yet, and fewer than maxCodeFailures
// failures have the same code.
func (r *Request) shouldRecordFailure(code protocol.ErrorCode, names Names) bool {
	if code == protocol.None {
		return false
	}
	count := 0
	for i := range r.Outcome.Failures {
		if f := &r.Outcome.Failures[i]; f.Code == code {
			if f.Names == names {
				return false
			}
			count++
		}
	}
	return count < maxCodeFailures
}

// explain calls Explain for each error code in the struct v and in its nested lists. names holds the names from the enclosing structs.
func (f *codeFields) explain(r *Request, v reflect.Value, names Names) {
	names = f.withNames(r, v, names)
	for _, field := range f.codes {
		code := protocol.ErrorCode(v.Field(field.index).Int())
		if !r.shouldRecordFailure(code, names) {
			continue
		}
		var reason error
		if field.message != nil && textOf(v.FieldByIndex(field.message)) != "" {
			reason = errors.New(textOf(v.FieldByIndex(field.message)))
		}
		r.Explain(code, names, reason)
	}
	for _, list := range f.lists {
		elements := v.Field(list.index)
		for i := range elements.Len() {
			list.explain(r, elements.Index(i), names)
		}
	}
}

// requestNames returns the names in the top-level fields of the request, such as the group id. Most responses do not repeat them.
func (r *Request) requestNames() Names {
	if r.names != nil {
		return *r.names
	}
	if r.Msg == nil {
		return Names{}
	}
	v := reflect.Indirect(reflect.ValueOf(r.Msg))
	return cachedFields(&r.Conn.server.requestFields[Slot(r.Key)], v.Type()).withNames(r, v, Names{})
}

// nameFields are the fields of package kmsg that withNames reads.
var nameFields = []string{"Topic", "TopicID", "Group", "GroupID", "InstanceID", "TransactionalID", "Key", "CoordinatorKey", "ResourceName"}

// withNames returns names, updated with the names in the struct v.
func (f *codeFields) withNames(r *Request, v reflect.Value, names Names) Names {
	for i := range f.names {
		value := v.FieldByIndex(f.names[i].Index)
		text := textOf(value)
		switch f.names[i].Name {
		case "Topic":
			names.Topic = text
		case "TopicID":
			names.TopicID, _ = reflect.TypeAssert[[16]byte](value)
		case "Group", "GroupID":
			names.Group = text
		case "InstanceID":
			names.InstanceID = text
		case "TransactionalID":
			names.TransactionalID = text
		case "Key", "CoordinatorKey":
			if req, ok := r.Msg.(*kmsg.FindCoordinatorRequest); ok && req.CoordinatorType == 0 {
				names.Group = text
			} else if ok && req.CoordinatorType == 1 {
				names.TransactionalID = text
			}
		case "ResourceName":
			switch v.FieldByName("ResourceType").Interface() {
			case kmsg.ConfigResourceTypeTopic:
				names.Topic = text
			case kmsg.ConfigResourceTypeGroupConfig:
				names.Group = text
			}
		}
	}
	return names
}

// textOf returns the value of a string or of a nullable string, and else "".
func textOf(v reflect.Value) string {
	v = reflect.Indirect(v)
	if v.Kind() != reflect.String {
		return ""
	}
	return v.String()
}
