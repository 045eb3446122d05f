// Package config holds the table of a broker's configuration keys, and the code that uses this table.
//
// A [Key] is one row: name, type, default, valid range, whether it may change at run time, how Barnabas treats it, and one
// sentence of documentation. The keys and their properties are those of Apache Kafka 3.9, with the additions of 4.x; our own
// few are named barnabas.*. Everything is driven by the table: [Load] checks a properties file against it, DescribeConfigs
// and AlterConfigs are served from it, and docs/reference/config.md is generated from it.
//
// A [Config] holds every effective value with its source. In order of precedence, the sources are per-broker dynamic,
// cluster-wide dynamic, file or command line, and default. A Config is immutable; a dynamic change creates a new one with
// [Config.WithDynamic]. [Config.Broker] returns its typed view, and [Config.Topic] the settings of one topic's logs.
// Everything in this package is safe for concurrent use.
//
// The package opens no port and starts nothing. It reads files only through [Options]. Its callers are responsible for
// printing warnings ([Note]) and errors ([Problem]).
package config
