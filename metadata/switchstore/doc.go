// Package switchstore is a [metadata.Store] that changes from one store to another while the broker runs. It serves the move
// of a cluster's metadata from ZooKeeper or Apache Kafka's controllers to the embedded store.
//
// A [Store] goes through three states and never goes back:
//
//  1. The first store serves. Commands wait while it has no controller.
//  2. After [Store.Retire], no store serves. The last image stays readable, and commands wait.
//  3. After [Store.Continue], the second store serves.
//
// Subscribers notice nothing but one delta, the difference between the last image of the first store and the first image of
// the second. A command that waits has not been sent, so the second store carries it out. A command that the first store had
// begun may or may not have taken effect, and ends with REQUEST_TIMED_OUT.
//
// The package does not decide when to change, and does not check that the second store contains everything that the first had committed.
package switchstore
