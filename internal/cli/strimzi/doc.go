// Package strimzi runs a node in a pod that Strimzi's cluster operator has created. No other package knows what the operator
// expects of such a pod; docs/decisions/0017-strimzi.md lists it.
//
// The pod calls three scripts, which are links to this program: [Script] recognizes them. A [Pod] reads the operator's files and Secrets,
// formats new volumes, runs the node, and serves its state and its metrics. In an image that also has Apache Kafka, an environment
// variable selects which of the two brokers runs.
//
// The node must get the operator's settings unchanged, because the operator compares them with the result of DescribeConfigs in each
// reconciliation, and restarts a node whose settings differ.
package strimzi
