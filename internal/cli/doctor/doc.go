// Package doctor checks a broker's configuration and the machine, and reports what would go
// wrong if the broker were started: what stops it, what is unsafe, and what its clients would
// see.
//
// [Examine] makes a [Report] and changes nothing. It reaches everything outside of the
// configuration through [System]. No secret gets into a report.
package doctor
