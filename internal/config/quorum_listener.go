package config

import "slices"

// quorumName is the default name of the controller listener.
const quorumName = "CONTROLLER"

// implicitControllerListener returns the name and the port of the controller listener if neither process.roles nor
// controller.listener.names is set. The port is then the one in this node's entry of controller.quorum.voters, where the
// other nodes connect. port is 0 if there is no such listener. In that case the node is standalone or a non-voting broker
// (see isImplicitNonVoter), or checkControllersReachable rejects the configuration.
func (c *Config) implicitControllerListener(bound []endpoint) (name string, port int) {
	if !c.isClusteredByQuorumOnly() || c.text("barnabas.cluster.secret") == "" {
		return "", 0
	}
	id := c.nodeID()
	for _, entry := range c.list("controller.quorum.voters") {
		if v, err := parseVoter(entry); err == nil && v.ID == id {
			if i := slices.IndexFunc(bound, func(e endpoint) bool { return e.port == v.Port }); i >= 0 {
				return bound[i].name, v.Port
			}
			return quorumName, v.Port
		}
	}
	return "", 0
}

// isClusteredByQuorumOnly reports whether controller.quorum.voters or controller.quorum.bootstrap.servers is the only setting that
// makes this node part of a quorum. With zookeeper.connect, the node then prepares to leave ZooKeeper. That needs the cluster
// secret, so that a leftover line in a file of Apache Kafka opens no listener.
func (c *Config) isClusteredByQuorumOnly() bool {
	staysOnZooKeeper := c.text("zookeeper.connect") != "" && c.text("barnabas.cluster.secret") == ""
	return len(c.list("process.roles")) == 0 && !staysOnZooKeeper && c.text("controller.listener.names") == "" &&
		len(c.list("controller.quorum.voters"))+len(c.list("controller.quorum.bootstrap.servers")) > 0
}

// isImplicitNonVoter reports whether this node is a non-voting broker. That is the case if controller.quorum.voters does not
// list it, and neither process.roles nor controller.listener.names is set. This rule lets all nodes of a cluster use the
// same list of voters.
func (c *Config) isImplicitNonVoter() bool {
	if !c.isClusteredByQuorumOnly() || c.text("barnabas.cluster.secret") == "" || c.nodeID() < 0 || len(c.list("controller.quorum.voters")) == 0 {
		return false
	}
	return !slices.ContainsFunc(c.list("controller.quorum.voters"), func(entry string) bool {
		v, _ := parseVoter(entry)
		return v.ID == c.nodeID()
	})
}

// checkControllersReachable rejects settings that name other controllers but give this node no way to reach them. Such a node would
// form a cluster of its own, and clients that know several nodes would write to several clusters.
func (l *loader) checkControllersReachable() {
	c := l.c
	if !c.isClusteredByQuorumOnly() {
		return
	}
	voters := c.list("controller.quorum.voters")
	if len(voters) == 0 {
		l.failKey("controller.quorum.bootstrap.servers", "names controllers, but this node has no controller listener. "+
			"Name all controllers in controller.quorum.voters instead, this node among them, or set process.roles")
		return
	}
	id, others, port := c.nodeID(), false, 0
	for _, entry := range voters {
		v, _ := parseVoter(entry)
		if v.ID == id {
			port = v.Port
		} else {
			others = true
		}
	}
	switch {
	case !others:
	case id < 0:
		l.failKey("controller.quorum.voters", "names other nodes: node.id must say which of them this one is")
	case c.isImplicitNonVoter():
	case c.text("barnabas.cluster.secret") == "":
		l.failKey("controller.quorum.voters", "names other nodes, and barnabas.cluster.secret is not set. "+
			"Give all nodes the same secret (`openssl rand -hex 32` generates one), or name a controller listener in controller.listener.names")
	default:
		if bound, err := parseEndpoints(c.listenersValue()); err == nil && len(bound) == 1 && bound[0].port == port {
			l.failKey("controller.quorum.voters", "gives this node port %d, where clients connect. Controllers need a port of their own, such as 9093", port)
		}
	}
}
