// Package cli implements the administration commands of the barnabas program: topic, group, config, produce, consume, cluster and others.
// Package nodecmd adds the commands that run or inspect a node. Package kafkatools imitates Apache Kafka's own tools, and the code that it
// shares with this package is in and below package cmdline.
//
// [Run] runs the program's command tree, which is built on cobra. Help, completion and docs/reference/cli.md come from the same tree. A
// [command] declares an administration command, and becomes a cobra command only when it is needed. Each run of a command has one [env],
// opens at most one client, and returns an exit code. Results are plain structs, which are shown as a table or as JSON. An error is a
// [session.Failure], which says what went wrong, why, and what to do about it.
//
// Most commands send standard Kafka requests through franz-go, and work with any Kafka cluster. Those for the features that Barnabas adds
// use package adminapi. A few use the broker's own packages: for example, `cluster recover` works on the files of a stopped node, and
// `audit` reads its audit log. The connection is configured with the properties of a Kafka client (package clientconf).
//
// The package has no global state and does no work at program start, so it adds no overhead when the program runs as a broker.
package cli
