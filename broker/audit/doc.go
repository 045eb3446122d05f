// Package audit records security events: authentications, refused requests, and changes that administrators make. An
// [Event] goes through a [Log], which writes it to one or more [Sink]s.
//
// An event is one line of JSON. If a request names very many resources, the event is split into several lines, each with
// a part of the changes. Repeated refusals are written once and then counted, so that a client cannot fill the disk by
// being refused. Logins, and requests without a right, are written within an allowance of each client, and counted beyond
// it. Changes are all written. Events have no field for secrets.
//
// Any number of goroutines may use a Log. It writes before it returns. If that fails, the operator's configuration
// decides whether the caller may go on: see [Options].
package audit
