// Package kraftstore is a [metadata.Store] for a broker whose controllers are Apache Kafka's, in KRaft mode.
//
// A [Store] copies the metadata log from the active controller and builds metadata images from it. It sends commands to
// the active controller, which decides on them, and returns when the image shows their effects. Nothing is stored on disk:
// every start reads the newest snapshot and the log after it.
//
// A command that a client has asked for is sent in the name of that client, so the controller authorizes it too.
//
// The type [replica] turns the bytes of the log into images and does no I/O. The type [controllerTracker] finds the active controller
// and keeps the connections to it.
//
// Every record of the log must be applied, so a record or a feature level that this program does not know stops the store
// with an error. If the store skipped a change, the broker could lead partitions with stale data.
package kraftstore
