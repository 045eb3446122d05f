package testkit

import (
	"fmt"
	"slices"
	"strings"
)

// QuorumNode returns the settings of one node of a cluster, as key=value. It is for tests that brokertest.StartCluster does
// not fit, because their nodes differ or start one by one.
//
// roles is the value of process.roles, and voters has the controller addresses of the nodes 1, 2 and so on. A broker listens
// on a free port of loopback. New topics get Apache Kafka's defaults, as on a test broker. The settings in more replace those with
// the same key.
func QuorumNode(id int, roles string, voters []string, more ...string) []string {
	var entries, listeners []string
	for i, address := range voters {
		entries = append(entries, fmt.Sprintf("%d@%s", i+1, address))
	}
	if strings.Contains(roles, "broker") {
		listeners = append(listeners, "PLAINTEXT://127.0.0.1:0")
	}
	if strings.Contains(roles, "controller") {
		listeners = append(listeners, "CONTROLLER://"+voters[id-1])
	}
	settings := []string{
		fmt.Sprint("node.id=", id),
		"process.roles=" + roles,
		"listeners=" + strings.Join(listeners, ","),
		"controller.listener.names=CONTROLLER",
		"controller.quorum.voters=" + strings.Join(entries, ","),
		"default.replication.factor=1",
		"min.insync.replicas=1",
	}
	for _, setting := range more {
		key, _, _ := strings.Cut(setting, "=")
		settings = slices.DeleteFunc(settings, func(s string) bool { return strings.HasPrefix(s, key+"=") })
	}
	return append(settings, more...)
}
