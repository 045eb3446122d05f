// Package controller decides on changes of a cluster's metadata: where replicas are placed, which replica leads a
// partition, and which command is executed or rejected, with the error codes and messages of Kafka's own controller.
//
// It does no I/O. Every method of [Controller] takes the image to decide on, and returns the records that implement the
// decision and the result for the caller. It changes no metadata and never blocks. Time, randomness and new ids come from
// [Options]. A store applies the records, or drops them.
//
// The only state of a Controller is a session for each broker, with the time of its last heartbeat. Sessions are not
// stored in any log, so a new controller gives every broker a fresh one.
//
// A Controller is used by one goroutine at a time.
package controller
