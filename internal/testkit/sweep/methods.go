package sweep

import (
	"encoding/json"
	"reflect"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// MethodRequest returns a call of a method of BarnabasAdmin with name in every string, and one item in every list.
func MethodRequest(m *adminapi.Info, name string) *protocol.AdminRequest {
	in := reflect.New(m.In)
	fillNames(in.Elem(), name)
	body, _ := json.Marshal(in.Interface()) // no field can fail
	return &protocol.AdminRequest{Method: m.Name, Body: body}
}
