// Package doctor checks a broker's configuration and the machine, for `barnabas doctor`. It reports what would go wrong if the broker were
// started: what would prevent the start, what is unsafe, and which problems clients would see.
//
// [Examine] makes a [Report] and changes nothing. It reaches everything outside of the
// configuration through [System]. No secret gets into a report.
package doctor
