// Package protection detects a configuration change that would leave a node's data less protected. For example, a lost setting can turn
// the authorizer off, open a listener to clients without a login, or remove the source of the groups that a Deny ACL names.
//
// A [State] describes the protection that a configuration gives, independent of which settings produce it. [Check] compares an earlier
// State with a new configuration. It returns each [Reduction], and an error unless the operator has allowed them all with the setting
// [Key]. A starting node and the commands doctor and can-restart compare with the node's last run. The job of the Helm chart compares with
// the running pods.
//
// The package does no I/O.
//
// # Rules
//
// A new listener behind ACLs is no reduction, unless an ACL allows something to User:* or User:ANONYMOUS, or the listener gives its
// clients another principal. The console and the HTTP APIs count as listeners. An open listener on loopback does not excuse one that
// other machines reach. Removing a login or a listener is no reduction, and nor is a dynamic change that names a setting.
//
// A Deny needs each source that can give its group. For example, a Deny for a group with a DN needs the tie to the directory. A claim or
// an attribute can give any group, so each Deny for a group needs it. A node knows the Denies and the dynamic list of its last run, and a
// broker also reads the present Denies. So if a Deny is deleted while the node is down, its start still needs the entry.
//
// A start that is rejected by the comparison with the last run has written nothing. For [CheckInCluster], a broker opens its logs and the
// metadata store first, and stops before it registers. A new node that is only a controller is not compared, nor is the first broker of a
// cluster that was restored from the object store.
//
// The job of the Helm chart assumes a Deny if ready brokers do not let it read the ACLs. It does not see settings from Secrets, JAAS
// lines, or dynamic settings of a listener. The first broker that restarts checks those.
package protection
