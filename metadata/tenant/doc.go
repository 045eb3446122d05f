// Package tenant holds the rules for the topics whose names begin with a prefix. They take the place of Apache Kafka's
// policy classes. docs/guides/tenants.md describes them for operators.
//
// A [Tenant] is a prefix with its limits. [Rules] are all tenants, as the cluster-wide setting [RulesKey] has them. A
// [Checker] decides whether the changes of one command keep the rules. The controller calls it, because only the controller
// sees all changes in one order. Stored bytes are not metadata: brokers measure them, and [Rules.Full] says which tenants
// have reached their limit.
//
// A topic can break a rule that is newer than the topic. A change of such a topic is rejected only if it takes the topic
// further from the rule.
//
// The package does no I/O. Rules are immutable. A Checker is used by one goroutine.
package tenant
