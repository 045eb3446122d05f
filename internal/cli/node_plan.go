package cli

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// plannedNode is one machine of the cluster that `cluster plan` configures. Clients connect to Port and controllers to
// Port+1. In a secure cluster, brokers connect to each other at Port+2.
type plannedNode struct {
	ID    int32  `json:"id"`
	Host  string `json:"host"`
	Port  int    `json:"port"`
	Rack  string `json:"rack,omitempty"`
	Votes bool   `json:"votes"` // the node is also a controller, and votes in the metadata quorum

	hasPort bool   // --hosts names the port
	logDirs string // log.dirs in the file of a node that was planned before
}

// nodePlan holds the inputs from which the configurations of all nodes are generated. It does no I/O.
type nodePlan struct {
	voters   []string // controller.quorum.voters
	size     int      // how many brokers the cluster has
	secure   bool
	common   string // the secret properties that all nodes share
	logDirs  string
	auditKey []byte // the content of auditKeyFile; nil if the audit logs form no chain
	// localDir is the absolute path of the plan if its nodes run there, and otherwise empty; see runsInPlace.
	localDir string

	ensemble plannedEnsemble
}

const (
	plannedPort = 9092
	consolePort = 9645
	// maxPlannedVoters is the maximum number of voters in the metadata quorum. In a small cluster every node is a voter, so
	// that any one of them can be lost or removed, unless its racks speak against that; see chooseVoters.
	maxPlannedVoters = 5
	// configDir is the configuration directory of the service that our OS packages install.
	configDir = "/etc/barnabas"
	// nodeName is the common name in the certificates of all brokers. All brokers are therefore the same super user, and
	// adding a broker needs no change on the existing ones.
	nodeName = "barnabas-node"
	// adminName is the first user, which creates all other users.
	adminName = "admin"
)

var hostName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)
})

// parsePlannedHosts parses hosts, each with an optional port. Each host must be a different machine.
func parsePlannedHosts(hosts, racks []string) ([]plannedNode, error) {
	if len(hosts) == 0 {
		return nil, cmdline.Usagef("--hosts is required, for example kafka-1,kafka-2,kafka-3")
	}
	if len(racks) != 0 && len(racks) != len(hosts) {
		return nil, cmdline.Usagef("--racks has %s for %s", ops.FormatCount(len(racks), "rack"), ops.FormatCount(len(hosts), "host"))
	}
	var nodes []plannedNode
	seen := map[string]bool{}
	for i, text := range hosts {
		n := plannedNode{Host: strings.Trim(text, "[]"), Port: plannedPort}
		if host, port, err := net.SplitHostPort(text); err == nil {
			n.Host = host
			n.hasPort = true
			if n.Port, err = strconv.Atoi(port); err != nil || n.Port < 1 || n.Port > 65533 {
				return nil, cmdline.Usagef("%s: the port must be from 1 to 65533, since nodes also use the two ports after it", text)
			}
		}
		if n.Port <= consolePort && consolePort <= n.Port+2 {
			return nil, cmdline.Usagef("%s: nodes use this port and the two after it, and the console has port %d", text, consolePort)
		}
		address, err := netip.ParseAddr(n.Host)
		if (err != nil && !hostName().MatchString(n.Host)) || address.Zone() != "" {
			return nil, cmdline.Usagef("%q is not a host name or address", text)
		}
		if err == nil && address.IsUnspecified() {
			return nil, cmdline.Usagef("%s is not the address of a machine", n.Host)
		}
		if seen[strings.ToLower(n.Host)] {
			return nil, cmdline.Usagef("%s is listed twice; `barnabas dev-cluster` runs several brokers on one machine", n.Host)
		}
		seen[strings.ToLower(n.Host)] = true
		if len(racks) != 0 {
			if n.Rack = racks[i]; strings.ContainsAny(n.Rack, "\\\n\r") {
				return nil, cmdline.Usagef("%q cannot be the name of a rack", n.Rack)
			}
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// chooseVoters returns the indexes of the added nodes that become voters. Each comes from a rack that has the fewest so far. It takes
// fewer than maxPlannedVoters if only then the quorum survives the loss of any rack: with three racks, one would have two of four voters.
func chooseVoters(before, added []plannedNode) (chosen []int) {
	byRack, count, inLargestRack := map[string]int{}, 0, 0
	add := func(n plannedNode) {
		byRack[n.Rack]++
		count++
		inLargestRack = max(inLargestRack, byRack[n.Rack])
	}
	for _, n := range before {
		if n.Votes {
			add(n)
		}
	}
	safe := -1 // the greatest length of chosen with which the quorum survives
	for {
		if 2*inLargestRack < count {
			safe = len(chosen)
		}
		if count >= maxPlannedVoters || len(chosen) == len(added) {
			break
		}
		next := -1
		for i, n := range added {
			if !slices.Contains(chosen, i) && (next < 0 || byRack[n.Rack] < byRack[added[next].Rack]) {
				next = i
			}
		}
		chosen = append(chosen, next)
		add(added[next])
	}
	if safe < 0 {
		return chosen
	}
	return chosen[:safe]
}

func (n *plannedNode) addressAt(port int) string { return net.JoinHostPort(n.Host, strconv.Itoa(port)) }

func (n *plannedNode) isLoopback() bool {
	a, err := netip.ParseAddr(n.Host)
	return err == nil && a.IsLoopback()
}

// runsInPlace reports whether the nodes are to run in the directory of the plan, as in the tutorial. Several nodes with addresses
// in 127.0.0.x share one machine. They cannot all use the files, the data directory and the service of the package. Other loopback
// addresses are planned like real machines, so that the steps for the package can be tried on one host.
func (p *nodePlan) runsInPlace(nodes []plannedNode) bool {
	hasOtherMachine := slices.ContainsFunc(nodes, func(n plannedNode) bool { return !strings.HasPrefix(n.Host, "127.0.0.") })
	return len(nodes) > 1 && !hasOtherMachine && p.logDirs == defaultLogDirs && p.ensemble.connect == ""
}

// address is where clients connect.
func (n *plannedNode) address() string { return n.addressAt(n.Port) }

// voterEntry is the entry of a controller in controller.quorum.voters.
func (n *plannedNode) voterEntry() string { return fmt.Sprintf("%d@%s", n.ID, n.addressAt(n.Port+1)) }

// consoleScheme is the protocol of the console. The console is as open as the cluster: it asks for a login if clients need one.
func (p *nodePlan) consoleScheme() string {
	if p.secure {
		return "HTTPS"
	}
	return "HTTP"
}

// properties is the server.properties of one node.
func (p *nodePlan) properties(n *plannedNode) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	// A node listens on all interfaces, because its own host name often resolves to a loopback address on the machine
	// itself. The exception is a host that is given as a loopback address: that node binds only this address.
	bind := ""
	if n.isLoopback() {
		bind = n.Host
	}
	listener := func(name, host string, port int) string {
		return name + "://" + net.JoinHostPort(host, strconv.Itoa(port))
	}
	client := "PLAINTEXT"
	if p.secure {
		client = "SASL_SSL"
	}
	listeners, advertised := []string{listener(client, bind, n.Port)}, []string{listener(client, n.Host, n.Port)}
	roles := "broker"
	if n.Votes {
		roles = "broker,controller"
		listeners = append(listeners, listener("CONTROLLER", bind, n.Port+1))
	}
	if p.secure {
		listeners = append(listeners, listener("BROKERS", bind, n.Port+2))
		advertised = append(advertised, listener("BROKERS", n.Host, n.Port+2))
	}
	line("node.id=%d", n.ID)
	hasControllers := p.ensemble.connect == ""
	protocols := "SASL_SSL:SASL_SSL,BROKERS:SSL"
	if hasControllers {
		protocols = "SASL_SSL:SASL_SSL,CONTROLLER:SSL,BROKERS:SSL"
		line("process.roles=%s", roles)
	}
	line("listeners=%s", strings.Join(listeners, ","))
	line("advertised.listeners=%s", strings.Join(advertised, ","))
	if p.secure {
		line("listener.security.protocol.map=%s", protocols)
		line("inter.broker.listener.name=BROKERS")
	}
	if hasControllers {
		line("controller.listener.names=CONTROLLER")
		line("controller.quorum.voters=%s", strings.Join(p.voters, ","))
	}
	filesDir, logDirs := configDir, p.logDirs
	if p.localDir != "" {
		filesDir = filepath.ToSlash(filepath.Join(p.localDir, n.Host))
		logDirs = filesDir + "/data"
		line("barnabas.admin.listener=") // all nodes would use the same address
		line("barnabas.http.listeners=%s", listener(p.consoleScheme(), bind, n.Port+3))
	}
	line("log.dirs=%s", logDirs)
	if n.Rack != "" {
		line("broker.rack=%s", n.Rack)
		line("replica.selector.class=%s", config.RackAwareSelector)
	}
	if n.Rack != "" && !p.secure {
		line("barnabas.replica.stream.compression.enable=true")
	}
	replicas := min(p.size, 3)
	line("default.replication.factor=%d", replicas)
	line("min.insync.replicas=%d", max(replicas-1, 1))
	if replicas < 3 { // the internal topics have 3 replicas by default
		for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
			line("%s.replication.factor=%d", topic, replicas)
		}
		line("transaction.state.log.min.isr=1")
		line("share.coordinator.state.topic.min.isr=1")
	}
	line("barnabas.console.listener=%s", listener(p.consoleScheme(), bind, consolePort))
	if p.secure {
		line("\n# The broker does not start with a setting that is not safe.")
		for _, s := range config.SecureSettings() {
			if s.Name == config.AuthorizerKey && !hasControllers {
				s.Value = "kafka.security.authorizer.AclAuthorizer" // Apache Kafka's name of the authorizer on ZooKeeper
			}
			line("%s=%s", s.Name, s.Value)
		}
		b.WriteString(`super.users=User:` + adminName + `;User:` + nodeName + `
barnabas.node.principals=User:` + nodeName + `

# Clients log in with a password, brokers with their certificates.
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.brokers.ssl.client.auth=required
ssl.principal.mapping.rules=RULE:^CN=([^,]*).*$/$1/
ssl.keystore.type=PEM
ssl.keystore.location=` + filesDir + `/broker.pem
ssl.truststore.type=PEM
ssl.truststore.location=` + filesDir + `/ca.pem
`)
	}
	if p.auditKey != nil {
		line("\n# The audit log is in the data directory. This key makes changes of it evident.")
		line("barnabas.audit.key.file=%s/%s", filesDir, auditKeyFile)
	}
	b.WriteString("\n# The same on all nodes.\n" + p.common)
	return b.String()
}
