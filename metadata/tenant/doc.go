// Package tenant defines limits for the topics and groups whose names begin with a given prefix, for example those of one team. These
// rules take the place of Apache Kafka's policy classes. docs/guides/tenants.md describes them for operators.
//
// A [Tenant] is a prefix with its limits. [Rules] are all tenants, as the cluster-wide setting [RulesKey] defines them. A [Checker]
// decides whether the changes of one command comply with the rules. The controller calls it, because only the controller sees all changes
// in one order. Stored bytes are not metadata: brokers measure them, and [Rules.Full] says which tenants have reached their limit.
//
// A topic that was created before a rule may already violate it. A change of such a topic is rejected only if it makes the violation
// worse.
//
// The package does no I/O. Rules are immutable. A Checker is used by one goroutine.
package tenant
