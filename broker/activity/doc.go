// Package activity counts what each client does at one broker, and finds clients that keep getting the same error. Package tracking
// reports the requests to it.
//
// A [Table] has a row for each combination of principal, client id and host. A [Conn] adds the requests of one connection to its row,
// without a lock. Clients choose their own ids, so the table limits its memory, both in total and for each principal. If there is no room
// for a new client, it is counted in a row that many clients share. The row of a connected client is never evicted.
//
// Healthy clients get errors too, for example after a leader change. [Codes] therefore gives each error code a [Class], which says how
// often a healthy client gets it. The failures of one principal with the same code and resource form a streak. If a streak lasts longer
// than its class allows, [Table.Failing] returns it, and the operator sees it as a notice. Errors at the HTTP listeners count in the same
// way. So do the lookups of a client that keeps asking where a broker is, but never connects to it. A [Reviewer] drops the streaks whose
// cause is gone, and a [Survey] collects the facts that only other brokers know.
//
// The package reads no clock. It counts time in intervals, each begun by a call of [Table.Advance], so a long pause of the process counts
// as one interval. All methods are safe for concurrent use unless they say otherwise.
package activity
