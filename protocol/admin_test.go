package protocol

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol/schema"
)

func TestAdminMessagesHaveTheBytesOfTheirSchema(t *testing.T) {
	req := &AdminRequest{Method: "m", Cursor: []byte("c"), Body: []byte("{}")}
	resp := &AdminResponse{ThrottleMillis: 1, ErrorCode: 2, ErrorMessage: new("e"), NextCursor: []byte("c"), Body: []byte("[]")}
	reqBytes, respBytes := req.AppendTo(nil), resp.AppendTo(nil)
	want := "00016d 0000000163 000000027b7d / 00000001 0002 000165 0000000163 000000025b5d"
	if got := hex.EncodeToString(reqBytes) + "/" + hex.EncodeToString(respBytes); got != strings.ReplaceAll(want, " ", "") {
		t.Errorf("got %s, want %s", got, want)
	}
	if e, err := schema.Check(KeyAdmin, 0, reqBytes, schema.Limits{}); err != nil || e.TrailingBytes != 0 {
		t.Errorf("the request: %+v, %v", e, err)
	}
	if trailing, err := schema.CheckResponse(KeyAdmin, 0, respBytes); err != nil || trailing != 0 {
		t.Errorf("the response: %d bytes are left, %v", trailing, err)
	}
	var reqAgain AdminRequest
	if err := reqAgain.ReadFrom(reqBytes); err != nil || !reflect.DeepEqual(&reqAgain, req) {
		t.Errorf("the request comes back as %+v, %v", reqAgain, err)
	}
	var respAgain AdminResponse
	if err := respAgain.ReadFrom(respBytes); err != nil || !reflect.DeepEqual(&respAgain, resp) {
		t.Errorf("the response comes back as %+v, %v", respAgain, err)
	}
	for n := range reqBytes {
		if reqAgain.ReadFrom(reqBytes[:n]) == nil {
			t.Errorf("the first %d bytes pass for a request", n)
		}
	}
}
