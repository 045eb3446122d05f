// Package backup moves topics out of a cluster and into one, with Kafka requests and the schema registry's HTTP API.
//
// [Save] writes a [Manifest] and the records of chosen topics to a directory. [PlanRestore] and [PlanCopy] read all that
// they are to write, ask the target cluster whether it accepts it, and return a [Plan]. They change nothing. Only
// [Plan.Execute] does, so a dry run is the first half of the real one.
//
// A record keeps its partition, key, value, headers and timestamp, and a schema keeps its id. Offsets begin at 0 again, and
// groups resume at the same records.
//
// Results and warnings are values, and errors are of type [Error], possibly joined. The package prints nothing. No type is for
// concurrent use.
package backup
