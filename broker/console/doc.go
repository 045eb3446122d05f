// Package console is the web console: pages about the cluster, and forms that change it.
//
// Every page is made from Kafka requests that the broker serves in the name of the person who looks at it, so the same
// rights, quotas and audit events apply as for any other client. A [Handler] gets a connection to a broker from
// [Options].Connect, for each request of a browser anew. What Kafka has no request for, it asks on the same connection; see
// package recorder.
//
// Pages are made with html/template, which escapes all that comes from records, topics, groups and clients.
package console
