package broker_test

import (
	"encoding/binary"
	"io"
	"reflect"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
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

// Small requests with large responses: every response either is an error or stays within the memory budget of a response.
func TestRequestsTakeBoundedMemory(t *testing.T) {
	for _, kind := range []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeBroker, 16, 32} {
		t.Run("DescribeConfigs of type "+strconv.Itoa(int(kind)), func(t *testing.T) {
			w := fixture.Dial(t, brokertest.Start(t))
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
			frame := w.Frame(req)
			req = nil
			defer debug.SetGCPercent(debug.SetGCPercent(5))
			peak := peakMemory(func() {
				w.Conn.Write(frame)
				discardResponse(t, w)
			})
			if peak > maxTemporaryMemory {
				t.Errorf("%d KB take %d MB", len(frame)>>10, peak>>20)
			}
		})
	}
}

// discardResponse reads a response without keeping it in memory, where it would be counted.
func discardResponse(t *testing.T, w *fixture.Wire) {
	var size [4]byte
	if _, err := io.ReadFull(w.Conn, size[:]); err != nil {
		return // the request was rejected
	}
	if _, err := io.CopyN(io.Discard, w.Conn, int64(binary.BigEndian.Uint32(size[:]))); err != nil {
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
