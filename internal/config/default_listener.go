package config

import (
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/localuser"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

const (
	// localListeners is the default of listeners on a single node.
	localListeners = "PLAINTEXT://localhost:9092"
	// OpenPortAdvice says how a node with that default serves other machines.
	OpenPortAdvice = "To serve other machines without a login, set listeners=PLAINTEXT://:9092; docs/guides/security.md adds logins."
)

// networkKeys are the settings with which a user says how a node is reached, or that it has other nodes. A node with one of them
// keeps Apache Kafka's default of listeners, which is all interfaces, so that files for Apache Kafka keep their meaning.
var networkKeys = []string{"listeners", "advertised.listeners", "host.name", "advertised.host.name", "port", "advertised.port",
	"controller.quorum.voters", "controller.quorum.bootstrap.servers", "zookeeper.connect"}

// IsLocalByDefault reports whether the node serves only its own machine, because no setting asks for more. That never holds in our
// image: nothing outside a container reaches its loopback, and the container's engine decides who reaches the port.
func (c *Config) IsLocalByDefault() bool {
	isWritten := func(key string) bool { return c.static[key].Value != "" }
	return !c.source.isInImage() && !slices.ContainsFunc(networkKeys, isWritten)
}

// OnlyUser returns the user whom the node serves besides root, or 0 if it serves all users of its machine. A node that has a file, or
// that root runs, is a service of the machine, as that of the package is. Any other local node belongs to the person who has started it.
func (c *Config) OnlyUser() (uid int) {
	if c.source.File != "" || !c.IsLocalByDefault() {
		return 0
	}
	if uid = c.source.Geteuid(); uid <= 0 || !platform.TellsPeerUser() {
		return 0
	}
	return uid
}

// LocalSummary says whom a node that is local by default serves, and how it serves others.
func (c *Config) LocalSummary() string {
	if c.OnlyUser() != 0 {
		return "this node serves only this machine, and there only its own user and root. " + localuser.Advice + " " + OpenPortAdvice
	}
	return "this node serves only this machine. " + OpenPortAdvice
}
