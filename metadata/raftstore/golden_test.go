package raftstore

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// messageTypes returns the types of all that nodes send each other, apart from Raft's own messages. The names of a procedure's
// two are its number with ".in" and ".out". The type of an empty body is nil.
func messageTypes() map[string]reflect.Type {
	types := map[string]reflect.Type{
		"hello": reflect.TypeFor[hello](), "helloResponse": reflect.TypeFor[helloResponse](),
		"call": reflect.TypeFor[callFrame](), "reply": reflect.TypeFor[replyFrame](),
	}
	add := func(number procedureNumber, in, out reflect.Type) {
		types[fmt.Sprintf("%03d.in", number)] = in
		types[fmt.Sprintf("%03d.out", number)] = out
	}
	add(joinProcedure, reflect.TypeFor[joinRequest](), reflect.TypeFor[joinReply]())
	add(serveProcedure, reflect.TypeFor[int64](), nil)
	add(quorumProcedure, nil, reflect.TypeFor[metadata.Quorum]())
	add(removeProcedure, reflect.TypeFor[removeNodeRequest](), nil)
	add(probeProcedure, reflect.TypeFor[string](), reflect.TypeFor[probeResult]())
	add(keyStatusProcedure, nil, reflect.TypeFor[metadata.KeyStatus]())
	add(nodeKeysProcedure, reflect.TypeFor[int64](), reflect.TypeFor[metadata.NodeKeys]())
	add(pingProcedure, reflect.TypeFor[ping](), reflect.TypeFor[ping]())
	add(scanAuditProcedure, reflect.TypeFor[[]byte](), reflect.TypeFor[[]byte]())
	for _, c := range allCommands {
		number, _ := c.procedure()
		decide, _ := reflect.TypeOf(c).Elem().FieldByName("decide")
		add(number, decide.Type.In(3), decide.Type.Out(1))
	}
	return types
}

// sample gives each field of a message a value that depends on its position, and each list one element.
type sample struct {
	fields []string // the paths of the fields, in the order of their bytes
}

func (s *sample) fill(v reflect.Value, path string) {
	n := len(s.fields)%100 + 1
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			s.fill(v.Field(i), strings.TrimPrefix(path+"."+v.Type().Field(i).Name, "."))
		}
		return
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		s.fill(v.Elem(), path)
		return
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		s.fill(v.Index(0), path)
		return
	case reflect.Array:
		s.fill(v.Index(0), path)
		return
	case reflect.Map:
		key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		s.fill(key, path+"(key)")
		s.fill(element, path)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, element)
		return
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString(fmt.Sprint(n))
	case reflect.Float64:
		v.SetFloat(float64(n))
	case reflect.Interface:
		v.Set(reflect.ValueOf(protocol.Errorf(protocol.ErrInvalidConfig, "%d", n)))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(n))
	default:
		v.SetInt(int64(n))
	}
	s.fields = append(s.fields, path)
}

// readPinnedCalls returns the words of each line of testdata/calls.txt after the first, by that first word.
func readPinnedCalls(t *testing.T) map[string][]string {
	content, err := os.ReadFile("testdata/calls.txt")
	if err != nil {
		t.Fatal(err)
	}
	pinned := map[string][]string{}
	for line := range strings.Lines(string(content)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] != "#" {
			pinned[words[0]] = words[1:]
		}
	}
	return pinned
}

func TestCallsBetweenNodesKeepTheirBytes(t *testing.T) {
	types, pinned := messageTypes(), readPinnedCalls(t)
	for number := range procedures {
		if _, ok := types[fmt.Sprintf("%03d.in", number)]; !ok {
			t.Errorf("messageTypes lacks procedure %d", number)
		}
	}
	for name := range pinned {
		if types[name] == nil {
			t.Errorf("%s is gone, and nodes of the release before may send it", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(types)) {
		if types[name] == nil {
			continue
		}
		var s sample
		value := reflect.New(types[name]).Elem()
		s.fill(value, "")
		encoded := hex.EncodeToString(appendValue(nil, value))
		want := pinned[name]
		if want == nil || want[0] != encoded {
			t.Errorf("testdata/calls.txt lacks this line; read its head first:\n%s %s %s", name, encoded, strings.Join(s.fields, " "))
			continue
		}
		// Two fields of one type that change places give the same bytes. A new name for a field is harmless.
		for i, field := range s.fields {
			if was := slices.Index(want[1:], field); was >= 0 && was != i {
				t.Errorf("%s: the field %s has moved from position %d to %d", name, field, was, i)
			}
		}
	}
}

func TestEntriesAndSnapshotsKeepTheirBytes(t *testing.T) {
	request := requestID{node: 1, incarnation: 2, sequence: 3}
	e := entry{controllerEpoch: 4, request: request, records: []metadata.Record{&metadata.ClusterIDRecord{ClusterID: "c"}}}
	if got := hex.EncodeToString(e.append(nil)); got != "010802000000000000000203010100020163" {
		t.Errorf("the entry is %s", got)
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	if err := draft.Apply(e.records[0]); err != nil {
		t.Fatal(err)
	}
	image, _ := draft.Finish(5)
	var written bytes.Buffer
	if err := (&snapshot{image: image, requests: []requestID{request}}).write(&written); err != nil {
		t.Fatal(err)
	}
	const want = "010000000dce1b90a3010a010200000000000000020302000000059aec19090100020163030000000137ed5c4801"
	if got := hex.EncodeToString(written.Bytes()); got != want {
		t.Errorf("the snapshot is %s", got)
	}
}
