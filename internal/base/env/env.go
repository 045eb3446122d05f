package env

import (
	"os"
	"strings"
)

// Env is the environment of one node. A zero field means the operating system's.
type Env struct {
	Network Network
	FS      FS
	BootID  string // changes when the page cache is lost
}

// IsSimulated reports whether the node runs on a replaced network. The load of the real machine must not affect such a node.
func (e Env) IsSimulated() bool { return e.Network != nil }

// SystemBootID returns the kernel's boot id, or "" if the system has none.
func SystemBootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
