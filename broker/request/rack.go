package request

import "github.com/barnabas-broker/barnabas/broker/network"

// RackOf returns the rack of a client, or "" if it is unknown. stated is the client.rack that the client has sent. If that is empty,
// RackOf looks up the client's address in barnabas.client.racks. Behind a proxy, it uses the address in the PROXY header.
//
// There is no lookup for a client that a broker represents, such as a REST consumer. Its Kafka requests come from that broker, so the
// client's address does not say where the bytes go.
func (c *Context) RackOf(session *network.Session, stated string) string {
	if stated != "" || session.IsRepresented() {
		return stated
	}
	return c.Config().Broker().ClientRacks.Of(session.Host)
}

// ReadRackOf returns the rack whose followers a consumer may read from, or "" if it must read from the leader.
//
// A follower lags behind the leader, so a consumer that reads to the follower's end can miss a write that was already acknowledged. A
// client accepts that by setting client.rack. A client without client.rack reads from followers only if the operator has listed it in
// barnabas.client.racks.consumers.
func (c *Context) ReadRackOf(r *network.Request, stated string) string {
	if stated == "" && !c.Config().Broker().RackConsumers.Has(r.Session.Principal.Name, r.ClientID) {
		return ""
	}
	return c.RackOf(r.Session, stated)
}
