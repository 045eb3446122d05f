package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// envelopeAPI describes the Envelope API. It is not a row of [apiTable], because only other brokers use it: ApiVersions does
// not list it, and a client that sends it is denied.
var envelopeAPI = api{
	API:    network.API{Key: protocol.KeyEnvelope, Name: "Envelope"},
	handle: (*handlers).handleEnvelope,
	needs:  needs(newPermission(acl.ClusterAction, acl.ClusterResource)),
}

// handleEnvelope serves API key 58, v0: another broker declares that it will send all later requests on this connection on
// behalf of a client that has logged in to that broker's web console or REST API. Those requests are authorized as that
// client. Needs ClusterAction. Unless the other broker has proved the cluster secret, it must also be a super
// user. Otherwise it could gain permissions by naming a client that has more permissions than it does. A session of a
// delegation token is denied, because the new session would outlive the token.
func (h *handlers) handleEnvelope(r *network.Request) {
	resp := kmsg.NewPtrEnvelopeResponse()
	who, err := interbroker.ReadEnvelope(r.Msg.(*kmsg.EnvelopeRequest))
	// While brokers move between a listener with the secret and one with a login, they arrive at both.
	l, hasProvedSecret := h.Config().Broker().Listeners.InterBroker(), h.HasProvedSecret(r.Session)
	isWhereBrokersArrive := l != nil && (r.Session.Listener.Name() == l.Name || hasProvedSecret || h.UsesClusterSecret)
	switch {
	case r.Session.TokenID != "" || r.Session.IsRepresented():
		resp.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
	case !isWhereBrokersArrive || !h.Authorize(r, acl.ClusterAction, acl.Cluster()) || (!hasProvedSecret && !h.isSuperUser(r)):
		resp.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
	case err != nil || who.Principal.Type == request.NodePrincipal.Type:
		resp.ErrorCode = int16(protocol.ErrInvalidRequest)
	default:
		if !hasProvedSecret { // without the cluster secret, the sender may be any super user rather than a broker, so audit this
			login := network.Authentication{Mechanism: "ENVELOPE", Principal: who.Principal, Previous: r.Session.Principal, Certificate: r.Session.Certificate}
			r.Wait(network.ForService, network.OwnDeadline, func(context.Context) { err = connectionHandler{h}.Authenticated(r.Conn, &login) })
			if err != nil {
				r.HangUp(err)
				return
			}
		}
		client := network.Represented{Principal: who.Principal, Address: who.Address, Listener: who.Listener, Endpoints: h.ClientListener(),
			Certificate: who.Certificate}
		if err := r.Conn.Represent(client); err != nil {
			r.HangUp(err)
			return
		}
	}
	r.Reply(resp)
}

func (h *handlers) isSuperUser(r *network.Request) bool {
	reason := h.Access.Authorize(r.Session.Principal, r.Session.Host, acl.Alter, acl.Cluster()).Reason
	return reason == acl.SuperUser || reason == acl.NoAuthorizer
}

// ClientListener returns the name of the listener whose addresses a represented client gets: the first advertised listener other
// than the inter-broker listener, or the inter-broker listener if there is no other.
func (h *handlers) ClientListener() string {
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
