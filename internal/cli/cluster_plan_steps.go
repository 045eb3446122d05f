package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// planSteps holds the shell commands that the user runs next, from copying the files to producing a first record.
type planSteps struct {
	Copy    []string `json:"copy"`    // commands to run first, on this machine
	Machine []string `json:"machine"` // commands to run on each machine of the cluster
	Use     []string `json:"use"`     // commands to run last, on this machine
}

// installSteps returns the commands that install and start nodes on their machines.
func (w *planWriter) installSteps(nodes []plannedNode) (s planSteps) {
	asBroker := "sudo -u barnabas "
	if w.ensemble.has(zooKeeperLoginFile) {
		asBroker += "env " + zooKeeperLoginVariable + " "
		s.Machine = []string{
			"sudo install -D -m 644 -t /etc/systemd/system/barnabas.service.d barnabas-files/" + zooKeeperUnitFile,
			"sudo systemctl daemon-reload",
		}
	}
	s.Machine = append(s.Machine,
		"sudo install -o barnabas -g barnabas -m 600 barnabas-files/* "+configDir,
		"rm -r barnabas-files",
		asBroker+"barnabas doctor "+configDir+"/"+nodeFile+" &&",
		"sudo systemctl enable barnabas &&",
		"sudo systemctl restart --no-block barnabas", // without --no-block, the first node would wait for the others
	)
	for _, n := range nodes {
		host := n.Host
		if strings.Contains(host, ":") {
			host = "[" + host + "]"
		}
		s.Copy = append(s.Copy, suggest.Unlogged("scp -r %s %s:barnabas-files", filepath.Join(w.shown, n.Host), host).OrComment())
	}
	return s
}

func (w *planWriter) nextSteps() (s planSteps) {
	nodes := w.added
	if len(nodes) == 0 { // no new files: show the commands for the existing ones again
		nodes = w.kept
	}
	if w.localDir == "" {
		s = w.installSteps(nodes)
	} else {
		for _, n := range nodes {
			dir := filepath.Join(w.shown, n.Host)
			s.Use = append(s.Use, suggest.Unlogged("barnabas start %s >> %s.log 2>&1 &", filepath.Join(dir, nodeFile), dir).OrComment())
		}
	}
	s.Use = append(s.Use, suggest.Unlogged("export BARNABAS_BOOTSTRAP=%s", addressesOf(w.nodes)).OrComment())
	if w.secure {
		s.Use = append(s.Use, suggest.Unlogged("export BARNABAS_COMMAND_CONFIG=%s", filepath.Join(w.shown, adminFile)).OrComment())
	}
	s.Use = append(s.Use, fmt.Sprintf("barnabas cluster status --brokers %d --wait 5m", w.size))
	switch {
	case w.grown && len(w.added) > 0:
		s.Use = append(s.Use, "barnabas cluster balance --execute --wait 1h")
	case len(nodes) == w.size && w.localDir == "":
		s.Use = append(s.Use, "barnabas topic create greetings", "echo hello | barnabas produce greetings", "barnabas consume greetings --from-beginning --exit")
	}
	return s
}

// printSummary prints which files were written and what to do next.
func (w *planWriter) printSummary(e *env) error {
	steps := w.nextSteps()
	if w.size == 2 && w.ensemble.connect == "" {
		fmt.Fprintln(e.Stderr,
			"barnabas: warning: while one of two nodes is down, topics cannot be created and partitions get no new leader; three nodes survive the loss of one")
	}
	if w.ensemble.connect != "" && !w.grown {
		fmt.Fprintln(e.Stderr, "barnabas: if the path in ZooKeeper is new, the cluster begins as after `barnabas cluster close-to-apache`: "+
			"it has all kinds of groups, and no broker of Apache Kafka can ever join")
	}
	if len(w.voters) == 1 {
		fmt.Fprintln(e.Stderr, "barnabas: warning: this plan has one controller, which begins a new cluster on an empty disk; "+
			"never install its files on a member of a cluster with further controllers")
	}
	hasRack := func(n plannedNode) bool { return n.Rack != "" }
	if rackless := slices.DeleteFunc(slices.Clone(w.nodes), hasRack); len(rackless) > 0 && len(rackless) < len(w.nodes) {
		fmt.Fprintf(e.Stderr, "barnabas: warning: some nodes have a rack, but not %s, so all replicas of a partition can be placed in one rack; "+
			"add broker.rack to their %s, and plan further nodes with --racks\n", addressesOf(rackless), nodeFile)
	}
	result := struct {
		Dir   string        `json:"dir"`
		Added []plannedNode `json:"added"`
		Kept  []plannedNode `json:"kept"`
		planSteps
	}{w.dir, append([]plannedNode{}, w.added...), append([]plannedNode{}, w.kept...), steps}
	return e.show(result, func(out io.Writer) {
		for _, n := range w.kept {
			fmt.Fprintf(out, "kept %s as it is\n", filepath.Join(w.shown, n.Host))
		}
		for _, n := range w.added {
			fmt.Fprintf(out, "wrote %s\n", filepath.Join(w.shown, n.Host, nodeFile))
		}
		lastTitle := "Here again:"
		if w.localDir != "" {
			lastTitle = "Start the brokers on this machine:"
		}
		for _, part := range []struct {
			title    string
			commands []string
		}{
			{"Here: copy its files to each machine. They hold secrets.", steps.Copy},
			{"On each machine, where the package is installed:", steps.Machine},
			{lastTitle, steps.Use},
		} {
			if len(part.commands) > 0 {
				fmt.Fprintf(out, "\n# %s\n%s\n", part.title, strings.Join(part.commands, "\n"))
			}
		}
		if strings.Contains(w.common, noAutoCreation) {
			fmt.Fprint(out, "\n# The files have "+noAutoCreation+": create each topic before clients use it.\n")
		}
		if w.auditKey != nil {
			fmt.Fprintf(out, "\n# Each node keeps an audit log. `barnabas audit verify` needs %s.\n", filepath.Join(w.shown, auditKeyFile))
		}
		if len(w.added) > 0 {
			fmt.Fprintf(out, "\n# The console: %s://%s\n", strings.ToLower(w.consoleScheme()), w.added[0].addressAt(consolePort))
			if !w.secure {
				fmt.Fprint(out, "# It has no login: every browser that reaches this port may do everything, as every client may.\n")
			}
		}
	})
}
