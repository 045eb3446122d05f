package broker

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/web/console"
	"github.com/barnabas-broker/barnabas/internal/web/rest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// envelopeAPI describes the Envelope API. It is not a row of [apiTable], because only other brokers use it: ApiVersions does
// not list it, and a client that sends it is refused.
var envelopeAPI = api{
	API:    network.API{Key: protocol.KeyEnvelope, Name: "Envelope"},
	handle: (*handlers).handleEnvelope,
	needs:  needs(right(acl.ClusterAction, acl.ClusterResource)),
}

// handleEnvelope, key 58, v0: another broker declares that it will send all later requests on this connection on behalf of a
// client that has logged in to that broker's web console or REST API. Those requests are authorized as that client. Needs ClusterAction.
// Unless the brokers authenticate with a cluster secret, the other broker must also be a super user. Otherwise it could gain
// rights by naming a client that has more rights than it does. A session of a delegation token is refused, because the
// new session would outlive the token.
//
// If the connection already acts on behalf of a client, an Envelope request that carries data is a query from the web
// console (see answerConsole).
func (h *handlers) handleEnvelope(r *network.Request) {
	if question := r.Msg.(*kmsg.EnvelopeRequest).RequestData; len(question) > 0 && r.Session.IsRepresented() {
		h.answerConsole(r, question)
		return
	}
	resp := kmsg.NewPtrEnvelopeResponse()
	who, err := interbroker.ReadEnvelope(r.Msg.(*kmsg.EnvelopeRequest))
	switch l := h.Config().Broker().Listeners.InterBroker(); {
	case r.Session.TokenID != "" || r.Session.IsRepresented():
		resp.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
	case l == nil || r.Session.Listener.Name() != l.Name || !h.Authorize(r, acl.ClusterAction, acl.Cluster()) || !h.ByProof && !h.isSuper(r):
		resp.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
	case err != nil || who.Principal.Type == request.NodePrincipal.Type:
		resp.ErrorCode = int16(protocol.ErrInvalidRequest)
	default:
		if !h.ByProof { // without a cluster secret, the sender may be any super user rather than a broker, so audit this
			if err := (connectionHandler{h}).Authenticated(r.Conn, &network.Authentication{Mechanism: "ENVELOPE", Principal: who.Principal, Previous: r.Session.Principal}); err != nil {
				r.HangUp(err)
				return
			}
		}
		if err := r.Conn.Represent(network.Represented{Principal: who.Principal, Address: who.Address, Listener: who.Listener, Endpoints: h.clientListener()}); err != nil {
			r.HangUp(err)
			return
		}
	}
	r.Reply(resp)
}

// answerConsole answers a query from the web console. The data comes from this broker's [recorder.Recorder], and is limited
// to what the client may see.
func (h *handlers) answerConsole(r *network.Request, question []byte) {
	resp := kmsg.NewPtrEnvelopeResponse()
	answer, err := h.recorder.Answer(&request.Caller{Context: h.Context, Principal: r.Session.Principal, Host: r.Session.Host}, question)
	resp.ResponseData, resp.ErrorCode = answer, request.ErrorCode(err)
	r.Reply(resp)
}

func (h *handlers) isSuper(r *network.Request) bool {
	reason := h.Access.Authorize(r.Session.Principal, r.Session.Host, acl.Alter, acl.Cluster()).Reason
	return reason == acl.SuperUser || reason == acl.NoAuthorizer
}

// clientListener returns the name of the listener whose addresses the console shows: the first advertised listener other
// than the inter-broker listener, or the inter-broker listener if there is no other.
func (h *handlers) clientListener() string {
	name := ""
	for _, l := range h.Config().Broker().Listeners {
		if l.Advertised && (name == "" || !l.InterBroker) {
			name = l.Name
			if !l.InterBroker {
				break
			}
		}
	}
	return name
}

// represented opens connections to the brokers of the cluster on behalf of users of the console and the REST API. Requests
// on these connections are authorized as that user.
type represented struct {
	*handlers
	peers *brokerclient.Pool
}

// dial opens a connection on behalf of a caller, for use by a Kafka client. address is a broker's advertised address, or
// rest.Self for this broker.
func (c represented) dial(ctx context.Context, who *request.Caller, address string) (net.Conn, error) {
	id, listener := c.NodeID, c.clientListener()
	if address != rest.Self {
		id = -1
		for _, b := range c.Image().Brokers() {
			if e, ok := b.Endpoint(listener); ok && net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) == address {
				id = b.ID
			}
		}
	}
	switch id {
	case -1:
		return nil, fmt.Errorf("no broker is known at %s", address)
	case c.NodeID:
		return c.Sockets.Attach(network.Represented{Principal: who.Principal, Address: who.Host, Listener: who.Listener, Endpoints: listener})
	}
	return c.peers.DialFor(ctx, id, interbroker.Represented{Principal: who.Principal, Address: who.Host, Listener: who.Listener, ClientID: "barnabas-rest"})
}

func (c represented) connect(ctx context.Context, who *request.Caller, broker int32) (console.Conn, error) {
	client := interbroker.Represented{Principal: who.Principal, Address: who.Host, Listener: who.Listener, ClientID: "barnabas-console", MaxResponse: console.MaxResponseBytes}
	if broker != c.NodeID {
		return c.peers.ConnectFor(ctx, broker, client)
	}
	nc, err := c.Sockets.Attach(network.Represented{Principal: who.Principal, Address: who.Host, Listener: who.Listener, Endpoints: c.clientListener()})
	if err != nil {
		return nil, err
	}
	return interbroker.Attach(ctx, nc, client)
}
