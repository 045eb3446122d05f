package network

import (
	"reflect"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRejectionNamesNoNode(t *testing.T) {
	for key := range int16(kmsg.MaxKey + 1) {
		kind := protocol.RequestForKey(key)
		if kind == nil {
			continue
		}
		for version := range kind.MaxVersion() + 1 {
			req := sweep.Request(key, version, "name")
			resp := req.ResponseKind()
			fillRejection(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem(), protocol.ErrIllegalSASLState, "")
			sweep.EachNode(resp, func(field string, id int32) {
				if id != -1 {
					t.Errorf("%s is %d in v%d", field, id, version)
				}
			})
		}
	}
}
