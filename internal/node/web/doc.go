// Package web implements what the broker's HTTP listeners have in common: connections and their limits, TLS, and
// authentication.
//
// A [Server] gives each request to a handler together with its [request.Caller]. The caller has the same permissions as a Kafka
// client with the same principal. Clients log in with the name and password of a user (HTTP Basic), with a bearer token or
// with a certificate. The request body is not read until the client is authenticated.
//
// A [Site] configures a listener for people with browsers. They log in with a form or at an OpenID Connect [Provider], and then have a
// session.
//
// The packages console, rest and registry below this one provide the handlers.
package web
