// Package kafkatools implements Apache Kafka's command-line tools, such as kafka-topics.sh, under their own names. Flags, output
// and exit codes are Apache's as far as scripts depend on them, so the tools have their own flag parser. Each file has one
// tool or one family of tools. [Run] is the only entry; package cli calls it, and this package does not import cli.
package kafkatools
