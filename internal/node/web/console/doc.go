// Package console is the web console: pages about the cluster, and forms that change it.
//
// Every page is built from Kafka requests that the broker serves on behalf of the user who views it, so the same permissions, quotas and
// audit events apply as for any other client. For each browser request, a [Handler] gets new connections to the brokers from
// [Options].Connect. It uses the same connections to ask for information that Kafka's protocol has no request for; see package stats.
//
// Pages are made with html/template, which escapes all that comes from records, topics, groups and clients.
package console
