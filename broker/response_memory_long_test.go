//go:build long

package broker_test

import (
	"fmt"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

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

// TestAllRequestsTakeBoundedMemory sends requests of 1 MB for every API. In each request one list is very long, either
// with different names or with the same existing name.
func TestAllRequestsTakeBoundedMemory(t *testing.T) {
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
					w := fixture.Dial(t, b)
					fixture.AutoCreateTopic(w, "t") // DeleteTopics was here
					frame := w.Frame(req)
					req = nil
					began := time.Now()
					peak := peakMemory(func() {
						w.Conn.Write(frame)
						discardResponse(t, w)
					})
					t.Logf("%d KB take %d MB in %v", len(frame)>>10, peak>>20, time.Since(began))
					if peak > maxTemporaryMemory {
						t.Errorf("%d KB take %d MB", len(frame)>>10, peak>>20)
					}
					w.Conn.Close()
				})
			}
		}
	}
}
