// Package backup saves topics to a directory, restores them, and copies them between clusters. It uses Kafka requests and the schema
// registry's HTTP API.
//
// [Save] writes a [Manifest] and the records of chosen topics to a directory. [PlanRestore] and [PlanCopy] read what is to be written, ask
// the target cluster whether it would accept that, and return a [Plan]. Only [Plan.Execute] changes the target cluster. So a dry run makes
// the same plan as a real run, and then stops.
//
// Small topics are read and written in sets, which share their round trips; see sets.go.
//
// A record keeps its partition, key, value, headers and timestamp, and a schema keeps its id. Offsets begin at 0 again. The committed
// offsets of groups and the start offsets of share groups are read before any record. They are translated, so that the groups resume at
// the same records.
//
// A new topic gets the retention that it had in the source. There is no plan if the target would delete records at once; see
// [RetentionOptions]. A backup or a copy that leaves something out goes on with the rest, and has a [Lack] for it.
//
// Results and warnings are values, and errors are of type [Error], possibly joined. The package prints nothing. No type is for
// concurrent use.
package backup
