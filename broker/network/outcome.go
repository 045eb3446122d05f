package network

import (
	"encoding/binary"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Observer is implemented by a [ConnHandler] that accounts for finished requests, and for waits.
type Observer interface {
	// Finished is called once for each request, when its response moves to the connection's output or is dropped. r.API is nil for a step
	// of a login.
	//
	// The call can come from any goroutine, also after Close. The connection's lock is held, so the calls for one connection never overlap.
	// Finished must not block, call a method of the connection that locks, read r.Body, or keep r.
	Finished(r *Request, now time.Time)
	// BeginHold and EndHold are called at the start and at the end of a hold. While a request waits for the broker, for example for the
	// metadata store, a group member's heartbeats may be queued behind it on the same connection. Such a wait is called a hold. The group
	// extends the member's session timeout by the length of the hold; see waitRules.isHold.
	//
	// Holds can overlap. The rules for Finished apply to both methods.
	BeginHold()
	EndHold()
}

// Outcome describes a finished request. Its throttle time is Request.Throttle.
type Outcome struct {
	RequestBytes  int          // includes the header, but not the size field
	ResponseBytes int          // includes the size field and the records; 0 if nothing is sent
	Errors        []ErrorCount // the error codes of the response other than NONE, each once
	Successes     int          // how many error codes of the response are NONE
	Failures      []Failure    // details of some errors; may include codes that are not in the response
	// Status describes a failure for which the response has no error code. For example, StreamsGroupHeartbeat reports in a status field
	// that it may not create a topic. The handler then calls [Request.ExplainStatus] with the nearest error code, here
	// TOPIC_AUTHORIZATION_FAILED. The [Observer] can report that code to the operator, but metrics do not count it.
	Status protocol.ErrorCode

	Total time.Duration // the sum of Times
	// Times is indexed by [Phase]. It lacks the last phase, ResponseSend, because the Outcome is complete before the response is sent.
	Times [ResponseSend]time.Duration
}

// ErrorCount says how often an error code occurs in a response.
type ErrorCount struct {
	Code  protocol.ErrorCode
	Count int
}

// CountCode notes one error code of the response, which may be NONE. A handler that encodes its response itself calls it
// before it responds.
func (r *Request) CountCode(code protocol.ErrorCode) {
	o := &r.Outcome
	if code == protocol.None {
		o.Successes++
		return
	}
	for i := range o.Errors {
		if o.Errors[i].Code == code {
			o.Errors[i].Count++
			return
		}
	}
	o.Errors = append(o.Errors, ErrorCount{Code: code, Count: 1})
}

// CountCodes calls CountCode for each error code in resp. [Request.Reply] does that itself.
func (r *Request) CountCodes(resp kmsg.Response) {
	v := reflect.Indirect(reflect.ValueOf(resp))
	fields := cachedFields(&r.Conn.server.codeFields[Slot(r.Key)], v.Type())
	fields.count(r, v)
	if len(r.Outcome.Errors) > 0 {
		fields.explain(r, v, r.requestNames())
	}
}

// cachedFields returns findCodeFields(t). It keeps the result in cache, because the search by reflection is slow.
func cachedFields(cache *atomic.Pointer[codeFields], t reflect.Type) *codeFields {
	fields := cache.Load()
	if fields == nil || fields.of != t {
		fields = findCodeFields(t)
		cache.Store(fields)
	}
	return fields
}

// forgetCodes resets the counted error codes. It is called when a response is dropped or replaced by another response.
func (r *Request) forgetCodes() { r.Outcome.Errors, r.Outcome.Successes = r.Outcome.Errors[:0], 0 }

// codeFields describes one struct type of a kmsg message: which of its fields are error codes, which name a resource such as a topic, and
// which are lists of further structs. CountCodes uses it to find the error codes of any response by reflection.
type codeFields struct {
	of    reflect.Type
	index int // for the elements of a list: the index of the list's field in the parent struct
	codes []codeField
	names []reflect.StructField // the fields that are listed in nameFields
	lists []*codeFields         // the slices of structs that contain an error code at any depth
}

type codeField struct {
	index   int
	message []int // the index of the field with the code's message; nil if there is none
	// isAdditional is true for each error code of a struct except the first. A struct counts as at most one success, so such a code is counted
	// only if it is not NONE.
	isAdditional bool
}

func findCodeFields(t reflect.Type) *codeFields {
	fields := &codeFields{of: t}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Type.Kind() == reflect.Int16 && (f.Name == "ErrorCode" || f.Name == "Error" || f.Name == "AcknowledgeErrorCode"):
			message, _ := t.FieldByName(strings.TrimSuffix(f.Name, "Code") + "Message")
			fields.codes = append(fields.codes, codeField{index: i, message: message.Index, isAdditional: len(fields.codes) > 0})
		case slices.Contains(nameFields, f.Name):
			fields.names = append(fields.names, f)
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			list := findCodeFields(f.Type.Elem())
			list.index = i
			if len(list.codes)+len(list.lists) > 0 {
				fields.lists = append(fields.lists, list)
			}
		}
	}
	return fields
}

func (f *codeFields) count(r *Request, v reflect.Value) {
	for _, field := range f.codes {
		if code := protocol.ErrorCode(v.Field(field.index).Int()); code != protocol.None || !field.isAdditional {
			r.CountCode(code)
		}
	}
	for _, list := range f.lists {
		elements := v.Field(list.index)
		for i := range elements.Len() {
			list.count(r, elements.Index(i))
		}
	}
}

// countLoginCode counts the error code of an encoded response to SaslHandshake or SaslAuthenticate. In both responses the error code is the
// first field of the body.
func (r *Request) countLoginCode(h *protocol.RequestHeader, response []byte) {
	pos := 8 // after the size and the correlation id
	if h.Key == protocol.KeySASLAuthenticate && h.Version >= 2 {
		pos++ // and the tagged fields
	}
	if h.Key == r.Key && len(response) >= pos+2 {
		r.CountCode(protocol.ErrorCode(binary.BigEndian.Uint16(response[pos:])))
	}
}
