// Package apply makes a cluster agree with YAML files that declare topics, users, ACLs, quotas, schemas and settings.
//
//	files → [Read] → [Declaration] ┐
//	                               ├→ [NewPlan] → [Plan] → [Cluster.Validate] → [Cluster.Review] → [Cluster.Execute]
//	cluster → [Cluster.State] ─────┘
//
// If any file is invalid, [Read] rejects all of them. [NewPlan] and [Export] are pure. A [Cluster] sends the requests, to any Kafka
// cluster. The package keeps no state between runs: a plan is the difference between the files and the cluster, so a run that was killed
// is completed by the next one.
//
// A Declaration and a Plan hold only references to passwords. No error of this package quotes a password. The files may come from an
// untrusted author, so [Sources] limits which other files they can refer to.
package apply
