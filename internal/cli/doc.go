// Package cli implements the administration commands of the barnabas program: topic, group, config, produce, consume,
// cluster and others. It hands Apache Kafka's own tools to package kafkatools; what both need is in and below package cmdline.
//
// [Run] runs the program's one command tree, on cobra; help, completion, docs/reference/cli.md and dispatch all read it. Package
// nodecmd has the tree's commands that run or inspect a node. A [command] declares an administration command, and becomes a
// cobra command only when it is needed. A call has one [env], opens at most one client, and
// returns an exit code. Results are plain structs, shown as a table or as JSON; what went
// wrong is a [session.Failure], which says what, why and what to do about it.
//
// The package speaks to any Kafka cluster through franz-go and uses no code of our broker. There are two exceptions: the
// rules of ACLs (package acl), which are the same on every Kafka, and `cluster recover`, which works on the files of a
// stopped node. The connection is configured with the properties of a Kafka client (package clientconf). The package has no
// global state and does no work at program start, so it adds no overhead when the program runs as a broker.
package cli
