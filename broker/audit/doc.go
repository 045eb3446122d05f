// Package audit records security events: authentications, denied requests, accesses to audited topics, and changes that
// administrators or the node itself make. A caller passes an [Event] to a [Log], which writes it to one or more [Sink]s, such as
// a file or a topic.
//
// An event is one line of JSON, and has no field for secrets. If a request names very many resources, its event is split into
// several lines, each with a part of the changes.
//
// A client needs no permission to cause some events, so two limits keep such events from filling the disk. A denial or a failed
// login that repeats is written once per interval, with a count of the repetitions. Successful logins, and requests to an API
// that the client may not use, have a rate limit per client, and events over the limit are only counted. Events for actual
// changes are always written.
//
// If barnabas.audit.key.file is set, later changes to a node's audit file can be detected. The lines then form a chain: each is
// numbered, is signed with the key, and contains the signature of the line before it (chain.go). The node saves the range of
// entries that its files must contain, the [Head], in the cluster's metadata (chained_file.go). [Verify] checks the files against
// the key and the head.
//
// A search must find all that happened in a period, or say what it cannot know. So the use of a connection is recorded as a [Span],
// and entries of the kind [Coverage] say what the logs lack. A start notices if the files have lost their end (end_mark.go).
// [Scan] selects lines from the files, and package auditsearch evaluates them.
//
// Any number of goroutines may use a Log. With [Options.FailClosed], [Log.Record] waits until the event is stored, and the caller
// must not perform the action if that fails.
package audit
