// Package cmdline declares flags and reads their values, for both command lines of the program: the administration commands
// (package cli) and Apache Kafka's tools (package kafkatools). An invalid command line yields a [UsageError].
//
// The packages below it hold the rest of what the two share: session (streams, connection, failures), aclflags, planning
// and recordio. Kafka requests that need no flags are in package ops.
package cmdline
