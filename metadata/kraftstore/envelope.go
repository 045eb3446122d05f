package kraftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A client's command travels to the controller in an Envelope (KIP-590), with the client's principal and address. Apache
// Kafka's brokers leave the authorization of these commands to the controllers, so a cluster may have rules that only the
// controllers know. A command that arrived under the broker's principal would bypass them, and would use up the broker's
// controller_mutation_rate instead of the client's.

// forwardedRequest is a request that [send] puts into an Envelope.
type forwardedRequest struct {
	kmsg.Request
	client metadata.Client
}

// maxForwardBytes limits a request of Forward. Any client that has logged in may create a token, and fields that the handler
// does not know are forwarded too. The handler limits the token itself to half of this.
const maxForwardBytes = 128 << 10

// Forward sends a client's request to the controller as it is, in the version that is set, and returns the response when the
// image shows its effects. It is for delegation tokens, whose ids and times the controller chooses. The context must have an
// [metadata.Client]. If the controller changes during the request, the request may be executed twice.
func (s *Store) Forward(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	if _, ok := metadata.ClientOf(ctx); !ok {
		return nil, protocol.Errorf(protocol.ErrUnknownServerError, "A request without a client cannot be forwarded.")
	}
	frame, err := protocol.AppendRequest(nil, r, "", 0)
	if err != nil {
		return nil, err
	}
	if len(frame) > maxForwardBytes {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The request is larger than %d bytes.", maxForwardBytes)
	}
	resp, _, err := s.runCommand(ctx, r)
	return resp, err
}

// send sends a request on a connection. The response to a forwarded request is the one inside the Envelope, or the
// EnvelopeResponse itself if the controller has rejected the Envelope. The error is errBadResponse if the controller has responded
// with bytes that cannot be read: the command may have taken effect, and another attempt would get the same response.
func send(ctx context.Context, c Conn, r kmsg.Request) (kmsg.Response, error) {
	f, ok := r.(forwardedRequest)
	if !ok {
		return c.Request(ctx, r)
	}
	if err := c.LowerVersion(f.Request); err != nil {
		return nil, err
	}
	request, err := f.encodeEnvelope()
	if err != nil {
		return nil, err
	}
	resp, err := c.Request(ctx, request)
	if err != nil {
		return nil, err
	}
	envelope := resp.(*kmsg.EnvelopeResponse)
	if envelope.ErrorCode != 0 {
		return envelope, nil
	}
	if resp, err = f.decodeResponse(envelope.ResponseData); err != nil {
		return nil, errors.Join(errBadResponse, err)
	}
	return resp, nil
}

// encodeEnvelope encodes the request and its client.
func (f forwardedRequest) encodeEnvelope() (*kmsg.EnvelopeRequest, error) {
	frame, err := protocol.AppendRequest(nil, f.Request, f.client.ID, 0)
	if err != nil {
		return nil, err
	}
	e := kmsg.NewPtrEnvelopeRequest()
	e.RequestData = frame[4:] // without the size

	// DefaultPrincipalData: version 0, two compact strings, tokenAuthenticated, no tags.
	e.RequestPrincipal = []byte{0, 0}
	for _, text := range []string{f.client.PrincipalType, f.client.PrincipalName} {
		e.RequestPrincipal = append(binary.AppendUvarint(e.RequestPrincipal, uint64(len(text))+1), text...)
	}
	byToken := byte(0)
	if f.client.ByToken {
		byToken = 1
	}
	e.RequestPrincipal = append(e.RequestPrincipal, byToken, 0)

	host := f.client.Host.Unmap()
	if !host.IsValid() { // the controller rejects an Envelope without an address
		host = netip.IPv4Unspecified()
	}
	e.ClientHostAddress = host.AsSlice()
	return e, nil
}

// decodeResponse decodes the response in an Envelope.
func (f forwardedRequest) decodeResponse(data []byte) (kmsg.Response, error) {
	resp := f.ResponseKind()
	resp.SetVersion(f.GetVersion())
	header := 4 // the correlation id
	if resp.IsFlexible() {
		header++ // the number of tags
	}
	if len(data) < header || (resp.IsFlexible() && data[4] != 0) {
		return nil, errors.New("the header of the response is invalid")
	}
	if _, err := schema.CheckResponse(f.Key(), f.GetVersion(), data[header:]); err != nil {
		return nil, err
	}
	return resp, resp.ReadFrom(data[header:])
}

// envelopeError returns the error for an Envelope that the controller has rejected. That is an error in the cluster's
// configuration, so the client does not get the controller's code: CLUSTER_AUTHORIZATION_FAILED would be about the broker.
func envelopeError(e *kmsg.EnvelopeResponse) error {
	return protocol.Errorf(protocol.ErrUnknownServerError, "The controller does not accept requests that this broker forwards: %s. "+
		"The broker needs ClusterAction, and the controllers need the default principal.builder.class.", protocol.ErrorCode(e.ErrorCode))
}
