// Package facts is what a broker tells `barnabas security report` about itself. It has no secret.
//
// A tool asks DescribeConfigs (v4 or later) of a broker for [Name], and gets a [Broker] as JSON. It needs Describe and
// DescribeConfigs on the cluster.
package facts
