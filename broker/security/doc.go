// Package security holds what the listeners of a broker need to authenticate clients: TLS
// files, SASL mechanisms, SCRAM users, delegation tokens, and the principals of clients that
// do not authenticate.
//
// A [Manager] makes one [Listener] for each configured listener and follows the changes of
// settings and metadata. The socket server consults the Listener to authenticate each connection. All
// methods of both may be called by any goroutine.
package security
