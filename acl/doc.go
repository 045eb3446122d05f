// Package acl decides what a principal may do. Its main types are the [Resource], the [Operation] on it and the resulting
// [Decision].
//
// A [Binding] is one ACL: it allows or denies a principal an operation on the resources that a
// pattern covers. A [Snapshot] is an immutable index of all ACLs. A [StandardAuthorizer] decides
// from a snapshot, as Apache's class of that name does, and replaces it when ACLs change. A
// [Cache] holds the latest decisions of one connection.
//
// A Decision is a value that names the rule it came from; error codes, audit events and explanations are derived from it. An
// Authorizer, a Snapshot and a Cache may be used by any number of goroutines. Nothing here uses the clock, the disk or the
// network.
package acl
