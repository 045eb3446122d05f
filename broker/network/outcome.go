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
	// Finished is called once for each request, when its response moves to the connection's output or is dropped. Any goroutine
	// may call it, also after Close, with the connection's lock held. So the calls for one connection never overlap. It must not
	// block, call a method of the connection that locks, read r.Body, or keep r. r.API is nil for a step of a login.
	Finished(r *Request, now time.Time)
	// BeginHold and EndHold surround each wait whose time is added to the session of a group's member; see waitRules. Such
	// waits can overlap. Both are called like Finished.
	BeginHold()
	EndHold()
}

// Outcome describes a finished request. Its throttle time is Request.Throttle.
type Outcome struct {
	RequestBytes  int          // with the header, without the size
	ResponseBytes int          // with the size and the records; 0 if nothing is sent
	Errors        []ErrorCount // the error codes of the response other than NONE, each once
	Successes     int          // how often the response has NONE
	Failures      []Failure    // what is known about some of the errors; it may have codes that the response has not
	// Status stands for a failure that the response reports without an error code. Metrics do not count it.
	Status protocol.ErrorCode

	Total time.Duration               // the sum of Times
	Times [ResponseSend]time.Duration // by Phase; the response has not been sent yet
}

// ErrorCount says how often a response has an error code.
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

func cachedFields(cache *atomic.Pointer[codeFields], t reflect.Type) *codeFields {
	fields := cache.Load()
	if fields == nil || fields.of != t {
		fields = findCodeFields(t)
		cache.Store(fields)
	}
	return fields
}

// forgetCodes is for a response that another one replaces.
func (r *Request) forgetCodes() { r.Outcome.Errors, r.Outcome.Successes = r.Outcome.Errors[:0], 0 }

// codeFields says where a struct of a response has error codes, and the names of what they are about.
type codeFields struct {
	of    reflect.Type
	index int // of the field of the parent that is a slice of these structs
	codes []codeField
	names []reflect.StructField // those of nameFields
	lists []*codeFields         // only those that lead to a code
}

type codeField struct {
	index    int
	message  []int // the index of the field with the code's message; nil if there is none
	isSecond bool  // the struct has another code, which alone counts as a success
}

func findCodeFields(t reflect.Type) *codeFields {
	fields := &codeFields{of: t}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Type.Kind() == reflect.Int16 && (f.Name == "ErrorCode" || f.Name == "Error" || f.Name == "AcknowledgeErrorCode"):
			message, _ := t.FieldByName(strings.TrimSuffix(f.Name, "Code") + "Message")
			fields.codes = append(fields.codes, codeField{index: i, message: message.Index, isSecond: len(fields.codes) > 0})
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
		if code := protocol.ErrorCode(v.Field(field.index).Int()); code != protocol.None || !field.isSecond {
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

// countLoginCode counts the error code of the gate's response to SaslHandshake or SaslAuthenticate. Both bodies begin with it.
func (r *Request) countLoginCode(h *protocol.RequestHeader, response []byte) {
	pos := 8 // after the size and the correlation id
	if h.Key == protocol.KeySASLAuthenticate && h.Version >= 2 {
		pos++ // and the tagged fields
	}
	if h.Key == r.Key && len(response) >= pos+2 {
		r.CountCode(protocol.ErrorCode(binary.BigEndian.Uint16(response[pos:])))
	}
}
