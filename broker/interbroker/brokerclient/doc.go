// Package brokerclient sends requests to the other brokers of the cluster. A follower fetches from its leader over a
// [Connection]. Coordinators use a [Sender], which combines many items into one request.
package brokerclient
