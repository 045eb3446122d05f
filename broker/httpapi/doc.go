// Package httpapi is what the broker's HTTP listeners share: connections and their limits, TLS, and authentication.
//
// A [Server] gives each request to a handler together with its [request.Caller], which has the rights of its
// principal as a Kafka client has them. Clients log in with the name and password of a user (HTTP Basic), with
// a bearer token or with a certificate. Nothing of a request's body is read before that.
//
// With a [Site] the clients are people with browsers, who log in by a form or at a [Provider], and have a session.
package httpapi
