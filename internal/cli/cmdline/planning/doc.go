// Package planning turns flags, arguments and files into plans for offset resets and reassignments. Packages ops and balance
// compute the plans; this package selects their partitions and words their failures. It changes nothing in a cluster.
package planning
