// Package replay decides how a record that was read from a topic is produced again, for example to retry a dead letter. The command line
// and the web console share it.
//
// A [Target] chooses the partition. [Edit] chooses the bytes of a key or a value that a user has seen as JSON and may have edited. The
// package sends no requests and prints nothing.
package replay
