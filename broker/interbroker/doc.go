// Package interbroker provides the connections between the nodes of a cluster.
//
// A [Dialer] opens connections to the other nodes' listeners and authenticates as their security protocol requires: TLS with this node's
// own key store and trust store, and SASL with the broker's own credentials from the listener's JAAS configuration. A [Conn] sends Kafka
// requests over such a connection, one at a time. A [MultiplexedConn] carries many requests at once, and is safe for concurrent use.
// Package brokerclient pools these connections.
//
// A [Network] is the controller listener: it lets other nodes open streams, which carry Raft traffic and forwarded commands. If an
// administration tool connects there (KIP-919), the Network passes its requests to [Tools].
//
// If the cluster has a shared secret ([NewSecret]), both ends of a connection prove that they know the secret. All traffic is then
// encrypted, even if the listener's own protocol is not.
package interbroker
