// Package kraft decides the steps of a move from Apache Kafka in KRaft mode to Barnabas. [Read] takes a snapshot of the
// cluster by Kafka requests, a [Migration]. Its methods are pure: they return a [Plan], or a [Verdict] on one step.
//
// The package changes nothing and prints nothing; package cli implements the commands. Unlike package migrate, it does not import package
// node.
package kraft
