package broker

import (
	"errors"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// beginActivity notes the start of a request. A client gets no row in the table before its login.
func (c *client) beginActivity(r *network.Request) {
	if r.Key == protocol.KeyAPIVersions && !c.conn.Authenticated() {
		return
	}
	if r.Session != c.knownSession || r.ClientID != c.knownID {
		c.identify(r)
	}
	c.Activity.Begin(r.Key)
}

func (c *client) identify(r *network.Request) {
	s := r.Session
	c.knownSession, c.knownID = s, r.ClientID
	c.Activity.Identify(activity.Identity{
		Name:     trafficapi.Name{Principal: s.Principal.String(), ClientID: r.ClientID, Host: s.Host.String()},
		Software: c.SoftwareName, Version: c.SoftwareVersion, IsRepresented: s.IsRepresented(),
		IsNode: (c.h.ByProof || isIDOfBroker(r.ClientID)) && c.h.IsBetweenNodes(s, protocol.KeyFetch),
	})
}

// isIDOfBroker reports whether a client id is like broker-1, or Apache Kafka's broker-1-fetcher-0. Without a cluster secret, the
// permissions alone do not distinguish a node from an application.
func isIDOfBroker(id string) bool {
	rest, hasPrefix := strings.CutPrefix(id, "broker-")
	number, _, _ := strings.Cut(rest, "-fetcher-")
	return hasPrefix && strings.Trim(number, "0123456789") == ""
}

// noteFailedLogin counts rejected credentials. Only the reading goroutine reports those, so the client id may be read. A timeout does
// not count, because a slow broker causes it too.
func (h connectionHandler) noteFailedLogin(c *network.Conn, a *network.Authentication) {
	failure, isRejection := errors.AsType[*auth.Failure](a.Err)
	if !isRejection || failure.Retriable {
		return
	}
	principal := ""
	if failure.User.Name != "" {
		principal = failure.User.String()
	}
	h.Clients.NoteFailedLogin(principal, c.ClientID(), c.Peer().Addr(), a.Mechanism)
}
