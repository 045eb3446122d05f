package broker_test

import (
	"maps"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// lengthen gives a name to all strings of a request that are outside of one list.
func lengthen(v, list reflect.Value, name string) {
	for i := range v.NumField() {
		switch f := v.Field(i); {
		case f.Kind() == reflect.String:
			f.SetString(name)
		case f.Kind() == reflect.Pointer && !f.IsNil() && f.Elem().Kind() == reflect.String:
			f.Elem().SetString(name)
		case f.Kind() == reflect.Slice && f.Len() > 0 && f.Index(0).Kind() == reflect.Struct && f.Addr() != list.Addr():
			lengthen(f.Index(0), list, name)
		}
	}
}

// A request has the name of a topic or group once, and many partitions below it. Error messages, the log and the audit
// log repeat the name for each partition. The client needs no permission for that.
func TestLongNameIsNotMultipliedByItsElements(t *testing.T) {
	const elements, nameBytes = 4000, 30_000
	b := brokertest.Start(t, fixture.AuthorizerOption, "barnabas.audit.log.file="+filepath.Join(t.TempDir(), "audit.log"))
	allocated := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.TotalAlloc
	}
	for _, key := range slices.Sorted(maps.Keys(denials)) {
		if kmsg.RequestForKey(key) == nil || key == protocol.KeySASLHandshake || key == protocol.KeySASLAuthenticate {
			continue
		}
		newest := min(kmsg.RequestForKey(key).MaxVersion(), schema.Lookup(key).Max)
		for _, version := range slices.Compact([]int16{min(schema.Lookup(key).Min+1, newest), newest}) { // newer ones may have ids for names
			for i := 0; ; i++ {
				req := kmsg.RequestForKey(key)
				req.SetVersion(version)
				v := reflect.ValueOf(req).Elem()
				fill(v)
				if i == len(lists(v)) {
					break
				}
				list := lists(v)[i]
				lengthen(v, list, strings.Repeat("n", nameBytes))
				all := reflect.MakeSlice(list.Type(), elements, elements)
				for n := range elements {
					all.Index(n).Set(list.Index(0))
				}
				list.Set(all)
				if p, ok := req.(*kmsg.ProduceRequest); ok {
					p.Acks, p.TransactionID = 1, nil
				}
				w := fixture.Dial(t, b)
				frame := w.Frame(req)
				before := allocated()
				w.Conn.Write(frame)
				discardResponse(t, w)
				if took := allocated() - before; took > elements*nameBytes/2 {
					t.Errorf("%s v%d, list %d: %d KB allocate %d MB", protocol.APIName(key), version, i, len(frame)>>10, took>>20)
				}
				w.Conn.Close()
			}
		}
	}
}
