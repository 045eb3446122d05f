//go:build peers

package limits

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

const listLength = 10_000

// limit says what a case does to its field.
type limit string

const (
	plain       limit = "plain"
	fullString  limit = "32,767 bytes"
	longerThan  limit = "32,768 bytes" // in a version that is not flexible, the length then reads as negative
	longList    limit = "10,000 entries"
	fullClient  limit = "client id of 32,767 bytes"
	closeClient limit = "client id of 32,700 bytes" // leaves room for the random part of a member id
)

// sweepCase is one request with one field at a limit.
type sweepCase struct {
	key     kmsg.Key
	version int16
	script  script
	path    []string // names of the fields down to the one that is changed; lists are entered at their first element
	limit   limit
}

func (s sweepCase) String() string {
	return fmt.Sprintf("%s v%d %s %s: %s", protocol.APIName(int16(s.key)), s.version, s.script.variant, strings.Join(s.path, "."), s.limit)
}

// casesOf returns the cases of one version of an API. The first of each script is plain.
func casesOf(key kmsg.Key, version int16) (cases []sweepCase) {
	for _, script := range scriptsOf(key) {
		add := func(path []string, limits ...limit) {
			for _, l := range limits {
				cases = append(cases, sweepCase{key: key, version: version, script: script, path: path, limit: l})
			}
		}
		add(nil, plain, fullClient, closeClient)
		walkFields(reflect.TypeOf(protocol.RequestForKey(int16(key))), nil, func(path []string, isList bool) {
			switch {
			case !isInVersion(key, version, path, isList):
			case isList:
				add(path, longList)
			default:
				add(path, fullString, longerThan)
			}
		})
	}
	return cases
}

// walkFields calls visit for each string and each list below a type. A list of strings is both.
func walkFields(t reflect.Type, path []string, visit func(path []string, isList bool)) {
	switch t.Kind() {
	case reflect.String:
		visit(path, false)
	case reflect.Pointer:
		walkFields(t.Elem(), path, visit)
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			visit(path, true)
			walkFields(t.Elem(), path, visit)
		}
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.Name != "UnknownTags" {
				walkFields(f.Type, append(path[:len(path):len(path)], f.Name), visit)
			}
		}
	}
}

// isInVersion reports whether a change of the field changes the encoded request.
func isInVersion(key kmsg.Key, version int16, path []string, isList bool) bool {
	c := newConversation(0, "", [16]byte{})
	req := c.request(key, version)
	field := c.reach(req, path)
	first := c.enter(field, path[len(path)-1])
	before := req.AppendTo(nil)
	if isList {
		field.Set(reflect.Append(field, first))
	} else {
		first.SetString(first.String() + "x")
	}
	return !bytes.Equal(before, req.AppendTo(nil))
}

// reach returns the field at a path. It fills in what is null or empty on the way.
func (c *conversation) reach(req kmsg.Request, path []string) reflect.Value {
	v, field := reflect.ValueOf(req), ""
	for _, next := range path {
		v, field = c.enter(v, field).FieldByName(next), next
	}
	return v
}

// enter returns what a pointer points to, the first element of a list, or else v itself.
func (c *conversation) enter(v reflect.Value, field string) reflect.Value {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			c.fill(v, field)
		}
		return v.Elem()
	case reflect.Slice:
		if v.Len() == 0 {
			c.fill(v, field)
		}
		return v.Index(0)
	}
	return v
}

// lengthen keeps the beginning of a string, which decides on permissions, and keeps a list of replicas valid.
func lengthen(s string) string {
	if s != "0:0" && s != "0:1" {
		return s + strings.Repeat("a", protocol.MaxStringBytes-len(s))
	}
	list := []byte("1:1")
	for partition := 2; len(list) < protocol.MaxStringBytes-8; partition++ {
		list = fmt.Appendf(list, ",%d:1", partition)
	}
	return strings.Repeat("0", protocol.MaxStringBytes-len(list)) + string(list)
}

// frame returns the case's request as it is sent.
func (s sweepCase) frame(c *conversation) ([]byte, error) {
	req, clientID, long := c.request(s.key, s.version), "sweep", ""
	switch s.limit {
	case fullClient:
		clientID = lengthen(clientID)
	case closeClient:
		clientID = lengthen(clientID)[:32_700]
	case fullString, longerThan:
		field := c.enter(c.reach(req, s.path), s.path[len(s.path)-1])
		long = lengthen(field.String())
		field.SetString(long)
	case longList:
		c.multiply(c.reach(req, s.path), s.path[len(s.path)-1])
		limitCreatedPartitions(req)
	}
	frame, err := protocol.AppendRequest(nil, req, clientID, 1)
	if err != nil || s.limit != longerThan {
		return frame, err
	}
	// kmsg does not encode a longer string, so add a byte to the string, to its length and to the size of the frame.
	at := bytes.Index(frame, []byte(long))
	if req.IsFlexible() {
		frame[at-3]++
	} else {
		frame[at-2], frame[at-1] = 0x80, 0
	}
	frame = bytes.Join([][]byte{frame[:at+1], frame[at+1:]}, []byte("a"))
	for i := range 4 {
		frame[i] = byte((len(frame) - 4) >> (24 - 8*i))
	}
	return frame, nil
}

// multiply gives a list 10,000 different elements. Equal ones would mostly be rejected as duplicates.
func (c *conversation) multiply(list reflect.Value, field string) {
	first := c.enter(list, field)
	all := reflect.MakeSlice(list.Type(), listLength, listLength)
	for n := range listLength {
		all.Index(n).Set(first)
		if n > 0 {
			distinguish(all.Index(n), n)
		}
	}
	list.Set(all)
}

// distinguish changes the first name or number in an element, and reports whether there is one.
func distinguish(v reflect.Value, n int) bool {
	switch v.Kind() {
	case reflect.String:
		v.SetString(v.String() + "-" + strconv.Itoa(n))
		return true
	case reflect.Pointer:
		if s, ok := v.Interface().(*string); ok && s != nil {
			v.Set(reflect.ValueOf(new(*s + "-" + strconv.Itoa(n))))
			return true
		}
	case reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(v.Int() + int64(n))
		return true
	case reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name != "Type" && name != "PrincipalType" && distinguish(v.Field(i), n) {
				return true
			}
		}
	}
	return false
}

// limitCreatedPartitions lets the controller decide on 10,000 new partitions, but spares the disk their files.
func limitCreatedPartitions(req kmsg.Request) {
	switch r := req.(type) {
	case *kmsg.CreateTopicsRequest:
		r.ValidateOnly = len(r.Topics) > 1 || len(r.Topics[0].ReplicaAssignment) > 1
	case *kmsg.StreamsGroupHeartbeatRequest:
		if r.Topology == nil {
			return
		}
		for _, s := range r.Topology.Subtopologies {
			for _, topics := range [][]kmsg.TopicInfo{s.StateChangelogTopics, s.RepartitionSourceTopics} {
				for i := 1; i < len(topics); i++ {
					topics[i].ReplicationFactor = 2 // there is one broker
				}
			}
		}
	}
}
