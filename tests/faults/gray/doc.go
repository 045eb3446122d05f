// Package gray tests that a half-broken node does not stop the cluster: a node whose disk hangs or is slow, whose port is dropped
// in one direction, or whose process is paused. All timeouts are the defaults.
//
// Each case runs in a process with namespaces of its own, and starts a cluster with a network and disks for each node. That needs
// Linux and root; without root the tests are skipped. Several cases run at once, because they mostly sleep; see the flag -cells.
// If you kill a test while a disk is frozen, its broker cannot exit until fsfreeze -u thaws that disk.
package gray
