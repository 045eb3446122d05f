// Package network is the socket server: listeners, connections, framing, the order of
// responses, buffers, and the limits on connections and memory.
//
// The package knows nothing of the broker. An [Authenticator] defines how the clients of a listener have to authenticate.
package network
