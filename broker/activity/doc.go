// Package activity counts what each client does at one broker, and finds clients that keep doing something wrong.
//
// A [Table] has a row for each combination of principal, client id and host. A [Conn] adds the requests of one connection to its row,
// without a lock. Clients choose their ids freely, so the number of rows is limited, in total and for each principal. A client that gets
// no row of its own is counted in a shared row, which stands for many clients. The row of a connected client is never evicted.
//
// The package also finds clients that keep failing. The failures of one principal with the same error code and resource form a streak.
// [Codes] gives each error code a [Class], and the class says when a streak is reported to the operator as a notice. Errors on HTTP
// listeners count in the same way. So does a client that keeps asking for the address of this broker, but never sends its requests here.
// A [Reviewer] drops the streaks whose cause is gone. If that takes facts that only other brokers know, a [Survey] collects them.
//
// The package reads no clock. It measures time in intervals, and each call of [Table.Advance] begins the next one. So even a long pause
// of the process counts as one interval. All methods are safe for concurrent use unless they say otherwise.
package activity
