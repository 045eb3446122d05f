package broker_test

import (
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"maps"
	"reflect"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxTemporaryMemory is the most memory that a request of up to 1 MB may take until it has its response.
const maxTemporaryMemory = 64 << 20

// fill gives every list in a request one element, and sets all strings and numbers to values that name existing things.
func fill(v reflect.Value) {
	if f := v.Addr().MethodByName("Default"); f.IsValid() {
		f.Call(nil)
	}
	for i := range v.NumField() {
		f, name := v.Field(i), v.Type().Field(i).Name
		switch {
		case name == "Version" || name == "UnknownTags" || name == "TimeoutMillis" || name == "MaxWaitMillis":
		case f.Kind() == reflect.Bool:
			f.SetBool(strings.HasPrefix(name, "Include") || name == "ValidateOnly")
		case f.Kind() == reflect.String:
			f.SetString("t")
		case f.Kind() == reflect.Pointer && f.Type().Elem().Kind() == reflect.String:
			if name != "TransactionID" && name != "MemberID" && name != "InstanceID" {
				f.Set(reflect.New(f.Type().Elem()))
				f.Elem().SetString("t")
			}
		case name == "ResourceType":
			f.SetInt(2)
		case name == "NumPartitions" || name == "ReplicationFactor":
			f.SetInt(1)
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() != reflect.Uint8:
			f.Set(reflect.MakeSlice(f.Type(), 1, 1))
			if e := f.Index(0); e.Kind() == reflect.Struct {
				fill(e)
			} else if e.Kind() == reflect.String {
				e.SetString("t")
			}
		}
	}
}

// repeat makes a list as long as fits into size bytes. All elements are equal to the first one, except for their names if
// these should differ.
func repeat(req kmsg.Request, list reflect.Value, size int, different bool) {
	one := len(req.AppendTo(nil))
	list.Set(reflect.Append(list, list.Index(0)))
	each := max(len(req.AppendTo(nil))-one, 1)
	if different {
		each += 3 // for the names below
	}
	n := size / each
	all := reflect.MakeSlice(list.Type(), n, n)
	for i := range n {
		e := all.Index(i)
		e.Set(list.Index(0))
		if !different {
			continue
		}
		for e.Kind() == reflect.Struct && e.NumField() > 1 { // the first name of a struct is its own
			field := e.Field(0)
			for f := range e.NumField() {
				if e.Field(f).Kind() == reflect.String {
					field = e.Field(f)
					break
				}
			}
			e = field
		}
		if e.Kind() == reflect.String {
			e.SetString(strconv.FormatInt(int64(i), 36))
		}
	}
	list.Set(all)
}

// lists returns the lists of a request at any depth. Of each list it enters only the first element.
func lists(v reflect.Value) (found []reflect.Value) {
	for i := range v.NumField() {
		f := v.Field(i)
		if f.Kind() != reflect.Slice || f.Type().Elem().Kind() == reflect.Uint8 || f.Len() == 0 {
			continue
		}
		found = append(found, f)
		if f.Index(0).Kind() == reflect.Struct {
			found = append(found, lists(f.Index(0))...)
		}
	}
	return found
}

var allRequests = flag.Bool("memory.all", false, "measure the memory of requests of every API, which takes two minutes")

// Small requests with large responses: every response either is an error or stays within the memory budget of a response.
func TestRequestsTakeBoundedMemory(t *testing.T) {
	for _, kind := range []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeBroker, 16, 32} {
		t.Run("DescribeConfigs of type "+strconv.Itoa(int(kind)), func(t *testing.T) {
			w := dial(t, brokertest.Start(t))
			req := kmsg.NewPtrDescribeConfigsRequest()
			req.SetVersion(4)
			req.IncludeSynonyms, req.IncludeDocumentation = true, true
			for i := range 100_000 {
				resource := kmsg.NewDescribeConfigsRequestResource()
				resource.ResourceType, resource.ResourceName = kind, strconv.Itoa(i)
				if kind == kmsg.ConfigResourceTypeBroker {
					resource.ResourceName = ""
				}
				req.Resources = append(req.Resources, resource)
			}
			frame := w.frame(req)
			req = nil
			defer debug.SetGCPercent(debug.SetGCPercent(5))
			peak := peakMemory(func() {
				w.conn.Write(frame)
				discardResponse(t, w)
			})
			if peak > maxTemporaryMemory {
				t.Errorf("%d KB take %d MB", len(frame)>>10, peak>>20)
			}
		})
	}
}

// TestAllRequestsTakeBoundedMemory sends requests of 1 MB for every API. In each request one list is very long, either
// with different names or with the same existing name.
func TestAllRequestsTakeBoundedMemory(t *testing.T) {
	if !*allRequests {
		t.Skip("only with -memory.all")
	}
	b := topicOf(t, 100)
	defer debug.SetGCPercent(debug.SetGCPercent(5))
	for _, key := range slices.Sorted(maps.Keys(denials)) {
		first := kmsg.RequestForKey(key)
		if first == nil || key == protocol.KeySASLHandshake || key == protocol.KeySASLAuthenticate {
			continue
		}
		first.SetVersion(min(first.MaxVersion(), schema.Lookup(key).Max))
		fill(reflect.ValueOf(first).Elem())
		for i := range lists(reflect.ValueOf(first).Elem()) {
			for _, names := range []string{"different", "equal"} {
				t.Run(fmt.Sprintf("%s/%d/%s", protocol.APIName(key), i, names), func(t *testing.T) {
					req := kmsg.RequestForKey(key)
					req.SetVersion(first.GetVersion())
					fill(reflect.ValueOf(req).Elem())
					repeat(req, lists(reflect.ValueOf(req).Elem())[i], 1_000_000, names == "different")
					w := dial(t, b)
					makeTopic(w, "t") // DeleteTopics was here
					frame := w.frame(req)
					req = nil
					began := time.Now()
					peak := peakMemory(func() {
						w.conn.Write(frame)
						discardResponse(t, w)
					})
					t.Logf("%d KB take %d MB in %v", len(frame)>>10, peak>>20, time.Since(began))
					if peak > maxTemporaryMemory {
						t.Errorf("%d KB take %d MB", len(frame)>>10, peak>>20)
					}
					w.conn.Close()
				})
			}
		}
	}
}

// A response that is written element by element has the same bytes as the one that kmsg encodes.
func TestDescribeConfigsResponseOfAllVersions(t *testing.T) {
	w := dial(t, brokertest.Start(t))
	makeTopic(w, "t")
	for version := int16(0); version <= 4; version++ {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.SetVersion(version)
		for _, name := range []string{"t", "unknown", "t"} {
			resource := kmsg.NewDescribeConfigsRequestResource()
			resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, name
			req.Resources = append(req.Resources, resource)
		}
		got := w.call(req).(*kmsg.DescribeConfigsResponse).Resources
		if len(got) != 3 || len(got[0].Configs) < 20 || got[1].ErrorCode != int16(protocol.ErrUnknownTopicOrPartition) || !reflect.DeepEqual(got[0], got[2]) {
			t.Errorf("version %d: %+v", version, got)
		}
	}
}

// discardResponse reads a response without keeping it in memory, where it would be counted.
func discardResponse(t *testing.T, w *wire) {
	var size [4]byte
	if _, err := io.ReadFull(w.conn, size[:]); err != nil {
		return // the request was rejected
	}
	if _, err := io.CopyN(io.Discard, w.conn, int64(binary.BigEndian.Uint32(size[:]))); err != nil {
		t.Error(err)
	}
}

// peakMemory returns by how much the memory in use grows at most while f runs, as measured by the garbage collector.
func peakMemory(f func()) int64 {
	live := func() int64 {
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return int64(sample[0].Value.Uint64())
	}
	runtime.GC()
	before := live()
	peak := before
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for {
		select {
		case <-done:
			return peak - before
		case <-time.After(time.Millisecond):
			peak = max(peak, live())
		}
	}
}
