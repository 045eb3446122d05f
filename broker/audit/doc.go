// Package audit records security events: authentications, denied requests, and changes that administrators or
// the node itself make. An [Event] goes through a [Log], which writes it to one or more [Sink]s.
//
// An event is one line of JSON. If a request names very many resources, the event is split into several lines, each with a
// part of the changes. Repeated denials are written once and then counted, so that a client cannot fill the disk by being
// denied. Logins, and requests to an API that the client may not use, are rate-limited per client; events over the limit
// are only counted. Events for actual changes are always written. Events have no field for secrets.
//
// With a key, the lines in a node's file are numbered entries of a chain (chain.go), whose [Head] the node notes in the
// metadata (chained_file.go). [Verify] checks the files against the key and the head, and [Read] lists their entries.
//
// Any number of goroutines may use a Log. [Options.FailClosed] decides whether [Log.Record] waits until the event is stored,
// and whether the caller may continue if storing it fails.
package audit
