// Package protection detects a configuration change that would leave a node's data less protected. For example, a lost setting can turn
// the authorizer off, open a listener to clients without a login, or remove the source of the groups that a Deny ACL names.
//
// A [State] describes the protection that a configuration gives, independent of which settings produce it. [Check] compares an earlier
// State with a new configuration. It returns each [Reduction], and an error unless the operator has allowed them all with the setting
// [Key]. A starting node and the commands doctor and can-restart compare with the node's last run. The job of the Helm chart compares with
// the running pods.
//
// The package does no I/O.
package protection
