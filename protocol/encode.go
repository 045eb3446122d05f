package protocol

import (
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// MaxStringBytes is the length limit of a string, in every version of every message. The compact form of flexible versions
// could hold more, but Apache Kafka and kmsg reject that. kmsg then encodes the whole message as nil, so the broker
// encodes kmsg's messages only through [AppendResponse] and [AppendRequest].
const MaxStringBytes = math.MaxInt16

// FitsString reports whether s can be stored and later be sent in a string. A byte that is not valid UTF-8 counts as three:
// JSON in ZooKeeper and Apache Kafka's nodes both replace it with U+FFFD.
func FitsString(s string) bool {
	size := 0
	for _, r := range s {
		size += utf8.RuneLen(r)
	}
	return size <= MaxStringBytes
}

// AppendResponse appends the body of a response. If a string is too long, it cuts in resp what may be cut: error messages,
// and all strings of a response that describes what is stored. The latter end with [CutMark]. If the response still cannot
// be encoded, it returns dst unchanged and an [Error] with ErrUnknownServerError.
func AppendResponse(dst []byte, resp kmsg.Response) ([]byte, error) {
	if dst == nil {
		dst = []byte{} // so that nil means failure, also for a message without fields
	}
	if out := resp.AppendTo(dst); out != nil {
		return out, nil
	}
	replaceStrings(reflect.ValueOf(resp), "", func(field, s string) string {
		switch {
		case strings.HasSuffix(field, "ErrorMessage") || field == "StatusDetail":
			return CutMessage(s)
		case describesStored(resp.Key()):
			return cutStored(s)
		}
		return s
	})
	if out := resp.AppendTo(dst); out != nil {
		return out, nil
	}
	return dst, Errorf(ErrUnknownServerError, "The response cannot be encoded: %s.", whyNotEncoded(resp))
}

// AppendRequest appends a request with its size and header. If the request cannot be encoded, it returns dst unchanged and an
// [Error] with ErrInvalidRequest. It never cuts a string.
func AppendRequest(dst []byte, req kmsg.Request, clientID string, correlationID int32) ([]byte, error) {
	if len(clientID) > MaxStringBytes {
		return dst, Errorf(ErrInvalidRequest, "The request cannot be encoded: the client id has %d bytes.", len(clientID))
	}
	h := RequestHeader{Key: req.Key(), Version: req.GetVersion(), CorrelationID: correlationID, ClientID: []byte(clientID)}
	out := req.AppendTo(AppendRequestHeader(append(dst, 0, 0, 0, 0), &h))
	if out == nil {
		return dst, Errorf(ErrInvalidRequest, "The request cannot be encoded: %s.", whyNotEncoded(req))
	}
	binary.BigEndian.PutUint32(out[len(dst):], uint32(len(out)-len(dst)-4))
	return out, nil
}

// describesStored reports whether the response of an API lists what is stored. The broker does not store a string that is
// too long, but an earlier release, a file or another writer of ZooKeeper can have left one. An error would then hide all
// other entries too, and the entry that has to be deleted.
func describesStored(key int16) bool {
	switch key {
	case KeyDescribeConfigs, KeyListConfigResources, KeyCreateTopics, KeyDescribeACLs, KeyDeleteACLs,
		KeyDescribeClientQuotas, KeyDescribeUserSCRAMCredentials, KeyDescribeDelegationToken:
		return true
	}
	return false
}

// CutMark is near the end of a stored string of which a response has only the beginning. The whole length follows it.
const CutMark = "...(cut from "

// cutStored returns s, or its beginning if it is too long. The ending shows that something is missing. It also makes the
// usual long values, lists of replicas, invalid, so that a tool cannot write the part back in the place of the whole.
func cutStored(s string) string {
	if len(s) <= MaxStringBytes {
		return s
	}
	ending := fmt.Sprintf("%s%d bytes)", CutMark, len(s))
	return prefixOf(s, MaxStringBytes-len(ending)) + ending
}

// prefixOf returns the first maxBytes of s, or up to three fewer so that it does not end within a character.
func prefixOf(s string, maxBytes int) string {
	if len(s) <= maxBytes {
		return s
	}
	end := maxBytes
	for end > maxBytes-(utf8.UTFMax-1) && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}

// whyNotEncoded names a field of a message that is too long. It does not quote the value, which may be a secret.
func whyNotEncoded(message any) string {
	reason := "it is too large"
	replaceStrings(reflect.ValueOf(message), "", func(field, s string) string {
		if len(s) > MaxStringBytes {
			reason = fmt.Sprintf("its field %s has %d bytes, and the limit is %d", field, len(s), MaxStringBytes)
		}
		return s
	})
	return reason
}

// replaceStrings replaces each string in v with what replace returns for it and for the name of its field. It writes only
// what changes, and never through a *string, which may point into the metadata.
func replaceStrings(v reflect.Value, field string, replace func(field, s string) string) {
	switch v.Kind() {
	case reflect.String:
		if s := replace(field, v.String()); s != v.String() {
			v.SetString(s)
		}
	case reflect.Pointer:
		if v.IsNil() {
			return
		}
		if v.Elem().Kind() != reflect.String {
			replaceStrings(v.Elem(), field, replace)
		} else if s := replace(field, v.Elem().String()); s != v.Elem().String() {
			v.Set(reflect.ValueOf(&s))
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		for i := range v.Len() {
			replaceStrings(v.Index(i), field, replace)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				replaceStrings(v.Field(i), f.Name, replace)
			}
		}
	}
}
