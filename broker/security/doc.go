// Package security turns a broker's settings and metadata into what its listeners need to authenticate clients: TLS settings,
// SASL mechanisms, SCRAM users, delegation tokens, and the principals of clients that do not authenticate. The mechanisms
// themselves are implemented in package auth and its sub-packages. Package acl decides what a client may do.
//
// The broker has one [Manager]. At startup it calls [Manager.Listen] for each configured listener, which returns a [Listener],
// and then [Manager.Start]. The socket server (package network) uses the Listener to authenticate each connection. While the
// broker runs, it passes changed settings to [Manager.Configure] and changed metadata to [Manager.Apply], so that new logins use
// them without a restart.
//
// Listen and Configure must be called by one goroutine at a time. Any number of goroutines may use a Listener to authenticate
// clients.
package security
