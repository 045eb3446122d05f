package interbroker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// Any program at a node's address can respond to the first requests of a connection.
func TestResponsesBeforeTheLoginAreBounded(t *testing.T) {
	ask := func(request kmsg.Request, body []byte) error {
		ours, theirs := net.Pipe()
		defer ours.Close()
		go func() {
			defer theirs.Close()
			if frame, err := readFrame(theirs, 1<<20, nil); err == nil {
				response := append(bytes.Clone(frame[4:8]), body...) // behind the correlation id
				theirs.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
			}
		}()
		_, err := (&Conn{conn: ours}).Request(t.Context(), request)
		return err
	}
	for _, request := range []kmsg.Request{&kmsg.ApiVersionsRequest{Version: 3},
		&kmsg.SASLHandshakeRequest{Version: 1}, &kmsg.SASLAuthenticateRequest{Version: 1}} {
		response := request.ResponseKind()
		response.SetVersion(request.GetVersion())
		body := response.AppendTo(nil)
		if err := ask(request, body); err != nil {
			t.Errorf("%T: %v", response, err)
		}
		if err := ask(request, append(body, make([]byte, 1<<20)...)); !IsTooLarge(err) {
			t.Errorf("%T of a megabyte: %v", response, err)
		}
		if checked := (*schema.FieldError)(nil); !errors.As(ask(request, body[:len(body)-1]), &checked) {
			t.Errorf("a short %T was decoded without a check", response)
		}
	}
}
