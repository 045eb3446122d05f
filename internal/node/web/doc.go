// Package web implements what the broker's HTTP listeners have in common: connections and their limits, TLS, and
// authentication.
//
// A [Server] gives each request to a handler together with its [request.Caller]. The caller has the same permissions as a Kafka
// client with the same principal. Clients log in with the name and password of a user (HTTP Basic), with a bearer token or
// with a certificate. The request body is not read until the client is authenticated.
//
// With a [Site] the clients are people with browsers, who log in by a form or at a [Provider], and have a session.
package web
