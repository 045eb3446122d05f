package requestlog

import (
	"fmt"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/fault"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

const (
	maxNameRunes    = 249 // the longest name of a topic
	maxSummaryBytes = 2000
	maxDecodedBytes = 64 << 10 // limits the memory for decoding a request again, because no memory pool counts it
)

// truncate returns a copy of the beginning of a string that a client has chosen.
func truncate(s string) string { return fmt.Sprintf("%.*s", maxNameRunes, s) }

// isPublicString is the allow-list: the fields of requests whose strings may be logged.
func isPublicString(field string) bool {
	switch field {
	case "Topic", "Topics", "TopicNames", "SubscribedTopicNames", "Group", "Groups", "GroupID", "GroupIDs", "MemberID", "InstanceID",
		"TransactionID", "TransactionalID", "TransactionalIDs", "CoordinatorKey", "CoordinatorKeys", "ResourceName", "Method":
		return true
	}
	return false
}

// messageOf returns the decoded request, or nil. Produce and Fetch have their own decoders, which do not set r.Msg. So messageOf decodes
// these requests a second time, with the generic decoder.
func messageOf(r *network.Request) kmsg.Request {
	if r.Key != protocol.KeyProduce && r.Key != protocol.KeyFetch {
		return r.Msg
	}
	msg, err := decode(r)
	if err != nil {
		return nil
	}
	return msg
}

func decode(r *network.Request) (_ kmsg.Request, err error) {
	defer fault.Recover(&err)
	if _, err := schema.Check(r.Key, r.Version, r.Body, schema.Limits{MemoryBytes: maxDecodedBytes}); err != nil {
		return nil, err
	}
	msg := protocol.RequestForKey(r.Key)
	msg.SetVersion(r.Version)
	return msg, msg.ReadFrom(r.Body)
}

// summarize returns the fields of a request that may be logged. msg may be nil.
func summarize(msg kmsg.Request) string {
	if msg == nil {
		return ""
	}
	text := appendValue(nil, reflect.ValueOf(msg))
	if len(text) > maxSummaryBytes {
		return string(text[:maxSummaryBytes]) + "..."
	}
	return string(text)
}

// isPublic reports whether a field may be logged. A byte slice never may, because records, passwords, tokens and wrapped requests are
// byte slices.
func isPublic(field string, t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Bool, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return field != "Version" // the line already has the attribute "version"
	case reflect.String:
		return isPublicString(field)
	case reflect.Array:
		return field == "TopicID"
	case reflect.Pointer, reflect.Slice:
		return isPublic(field, t.Elem())
	case reflect.Struct:
		return field != "UnknownTags"
	}
	return false
}

// appendValue appends the text form of v, without the fields that must not be logged. It skips the rest of a list once the text is longer
// than maxSummaryBytes.
func appendValue(text []byte, v reflect.Value) []byte {
	separator := ""
	switch v.Kind() {
	case reflect.Pointer:
		return appendValue(text, v.Elem())
	case reflect.String:
		return append(text, truncate(v.String())...)
	case reflect.Array:
		id, _ := v.Interface().([16]byte)
		return fmt.Append(text, protocol.UUID(id))
	case reflect.Slice:
		text = append(text, '[')
		for i := 0; i < v.Len() && len(text) <= maxSummaryBytes; i++ {
			text = appendValue(append(text, separator...), v.Index(i))
			separator = " "
		}
		return append(text, ']')
	case reflect.Struct:
		text = append(text, '{')
		for i := range v.NumField() {
			f, value := v.Type().Field(i), v.Field(i)
			isEmpty := value.IsZero() && !value.CanInt()
			if !isEmpty && f.IsExported() && isPublic(f.Name, f.Type) {
				text = appendValue(fmt.Appendf(text, "%s%s:", separator, f.Name), value)
				separator = " "
			}
		}
		return append(text, '}')
	}
	return fmt.Append(text, v)
}
