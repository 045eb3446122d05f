package request

import "github.com/barnabas-broker/barnabas/broker/network"

// RackOf returns the rack of a client, or "" if it is unknown. The rack that the client has stated, its client.rack, comes before
// that of its network. Behind a proxy, the address of the PROXY header counts.
//
// A represented client, such as a REST consumer, has no rack by network: its connection comes from a broker, not from its address.
func (c *Context) RackOf(session *network.Session, stated string) string {
	if stated != "" || session.IsRepresented() {
		return stated
	}
	return c.Config().Broker().ClientRacks.Of(session.Host)
}

// ReadRackOf returns the rack in which a consumer may be sent to a follower, or "". A follower's end can miss an acknowledged write.
// A client has accepted that by its client.rack, and the operator for those of barnabas.client.racks.consumers.
func (c *Context) ReadRackOf(r *network.Request, stated string) string {
	if stated == "" && !c.Config().Broker().RackConsumers.Has(r.Session.Principal.Name, r.ClientID) {
		return ""
	}
	return c.RackOf(r.Session, stated)
}
