// Package acl decides whether a principal may perform an [Operation], such as Read, on a [Resource], such as a topic.
//
// A [Binding] is one access control list entry (ACL). It allows or denies an operation to a principal that connects from a given
// host. Its resource pattern is a literal name, a prefix, or * for all names. An ACL "covers" a resource if its pattern matches
// the resource's name, whichever principal, host and operation the ACL names.
//
// A [StandardAuthorizer] decides like Apache Kafka's class of the same name. The first of these rules that applies decides:
//
//  1. A super user is allowed everything.
//  2. If a matching ACL denies the operation, it is denied.
//  3. If a matching ACL allows the operation, it is allowed.
//  4. If no ACL covers the resource and allow.everyone.if.no.acl.found is true, the operation is allowed.
//  5. Otherwise it is denied.
//
// Barnabas adds groups of principals, protected topics and a dry run; see [Options].
//
// The authorizer reads the ACLs from a [Snapshot], an immutable index that is replaced when ACLs change. A [Cache] holds the
// recent decisions of one connection. Each [Decision] names the rule that produced it, for audit events and explanations.
//
// Any number of goroutines may use an [Authorizer], a Snapshot or a Cache. This package uses no clock, disk or network.
package acl
