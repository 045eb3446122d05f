// Package broker is a running broker: listeners, connections with their sessions, and the table of
// APIs. The handlers of most APIs are in packages below it.
//
// A [Broker] gets its logs, its metadata store and its configuration from package node. It owns what is built
// on them: partitions, coordinators, fetch sessions, waiting requests. It knows nothing of HTTP or schemas.
//
// Each connection has one goroutine that reads the requests and starts their handlers in the order of arrival. A handler responds at
// once, or later from any goroutine. The connection sends the responses in the order of the requests.
//
// A handler may block the connection's goroutine directly only for the disk and for memory. To wait for anything else, such as the
// metadata store, a coordinator or a proof that this broker still leads, it calls [network.Request.Wait] or [network.Request.Park]. These
// methods let earlier responses leave, and keep the wait out of the client's quota. docs/internals/handlers.md has the rules for
// handlers.
package broker
