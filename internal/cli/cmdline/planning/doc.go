// Package planning turns flags, arguments and files into plans for offset resets and reassignments. Packages ops and balance compute the
// plans; this package selects their partitions and turns their errors into messages for the user. It changes nothing in a cluster.
package planning
