// Package securityreport builds the output of `barnabas security report`.
//
// [Collect] asks a cluster and returns a [Report]. Only collect.go sends requests; the rest is pure. Permissions are decided by package
// acl, with the options that the brokers report. A part that could not be read is listed in Report.NotSeen, and is not reported as a
// problem.
package securityreport
