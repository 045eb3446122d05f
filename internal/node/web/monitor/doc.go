// Package monitor serves the administration port over HTTP: /metrics, /livez, /readyz and /debug/pprof.
//
// A [Server] only serves GET and HEAD, and changes nothing. It asks for no password, so it belongs on the loopback interface or behind a
// proxy that authenticates clients. Profiles and ACLs are served only to clients on the same machine.
//
// The port opens before the broker starts, so /livez responds even while logs are being recovered. /readyz succeeds only while clients are
// served and the broker is not fenced. After a start or a fencing, it also fails until all replicas on this broker have caught up.
//
// Requests whose Host header names another server are rejected. Otherwise a web page in a browser on this machine could read the port,
// through a host name that the page's author has made resolve to this machine. The exception is a port that is not bound to the loopback
// interface: it serves metrics and probes under any name, because it may have names that the server does not know.
package monitor
