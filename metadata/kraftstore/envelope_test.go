package kraftstore

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A rejected Envelope is sent again if the controller was not active. The command is never sent under the broker's principal
// instead. tests/compat/kraft has the Envelopes that a real controller accepts.
func TestRejectedEnvelopeFailsTheCommand(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	codes := []protocol.ErrorCode{protocol.ErrNotController, protocol.ErrClusterAuthorizationFailed}
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		e, ok := r.(*kmsg.EnvelopeRequest)
		if !ok || len(codes) == 0 {
			t.Errorf("sent %T", r)
			return nil, protocol.ErrUnsupportedVersion
		}
		// The principal is as recorded from a broker of Apache Kafka 4.4.0, but authenticated by a token.
		if got := fmt.Sprintf("%x %x", e.RequestPrincipal, e.ClientHostAddress); got != "0000055573657206616c6963650100 0a000007" {
			t.Errorf("principal and address: %s", got)
		}
		resp := &kmsg.EnvelopeResponse{ErrorCode: int16(codes[0])}
		codes = codes[1:]
		return resp, nil
	}
	c.mu.Unlock()
	ctx := metadata.WithClient(t.Context(),
		metadata.Client{PrincipalType: "User", PrincipalName: "alice", ByToken: true, Host: netip.MustParseAddr("::ffff:10.0.0.7")})
	if _, err := s.CreateTopics(ctx,
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "orders"}}}); !errors.Is(err, protocol.ErrUnknownServerError) || len(codes) > 0 {
		t.Errorf("%v, with the responses %v left", err, codes)
	}

	// A request whose topics were all rejected by the broker does not reach the controller.
	_, created := s.CreateTopics(ctx, metadata.CreateTopics{})
	_, deleted := s.DeleteTopics(ctx, nil)
	_, grown := s.CreatePartitions(ctx, metadata.CreatePartitions{})
	if err := errors.Join(created, deleted, grown); err != nil {
		t.Error(err)
	}
}
