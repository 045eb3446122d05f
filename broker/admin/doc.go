// Package admin serves the APIs that describe and change the cluster: its topics and partitions,
// brokers and quorum, settings, ACLs, quotas, users, delegation tokens and data directories. It also
// creates internal topics, and records what administrators do.
package admin
