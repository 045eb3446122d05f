package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

// grayWatch is how long a fault lasts before its effect is read. Partitions that take no writes then get a third of it more.
const grayWatch = time.Minute

// grayScenario half breaks one of three nodes. The end of the cluster ends the fault.
type grayScenario struct {
	name, about    string
	hitsController bool // else the node is not the active controller
	measuresP99    bool // instead of the time until writes resume
	start          func(*cluster.Node) error
}

// grayScenarios are those of -gray.
var grayScenarios = []grayScenario{
	{name: "controller-disk", about: "the disk of the active controller hangs", hitsController: true, start: freezeDisk},
	{name: "broker-disk", about: "the disk of another broker hangs", start: freezeDisk},
	{name: "controller-port", about: "the controller's port drops incoming packets", hitsController: true,
		start: func(n *cluster.Node) error { return n.DropIncoming(cluster.ControllerListener) }},
	{name: "leader-port", about: "followers cannot reach a leader that reaches the controller",
		start: func(n *cluster.Node) error { return n.DropIncoming(cluster.BrokerListener) }},
	{name: "stop-hanging", about: "SIGTERM with a hanging disk", start: func(n *cluster.Node) error {
		if err := freezeDisk(n); err != nil {
			return err
		}
		time.Sleep(500 * time.Millisecond) // an append hangs by now
		return n.Signal(syscall.SIGTERM)
	}},
	{name: "pauses", about: "a broker is paused for 1 s in every 1.25 s", measuresP99: true, start: func(n *cluster.Node) error {
		n.PauseRepeatedly()
		return nil
	}},
}

func freezeDisk(n *cluster.Node) error { return n.Disks[0].Freeze() }

// runGray measures each scenario on each kind of broker.
func runGray(cache *peers.Cache, o options, t *table) {
	for round := range o.rounds {
		for _, kind := range slices.DeleteFunc(o.kindsInRound(round), isFloor) {
			fmt.Fprintf(os.Stderr, "round %d: three of %s\n", round+1, kind)
			for _, s := range grayScenarios {
				if !o.wants(s.name) {
					continue
				}
				if err := s.runInNamespaces(cache, o, kind, t); err != nil {
					t.fail(string(kind), s.name, err)
				}
			}
		}
	}
}

// runInNamespaces has measureGray run in a process with its own network and mounts, and takes over its figures.
func (s grayScenario) runInNamespaces(cache *peers.Cache, o options, kind peers.Kind, t *table) error {
	self, selfErr := os.Executable()
	program, buildErr := cache.Barnabas()
	// The new network reaches no registry, so all is installed first.
	if err := errors.Join(selfErr, buildErr, tools.Install(os.Stderr, "ip", "nft"), cache.ForLongRun(kind, new(peers.BrokerOptions))); err != nil {
		return err
	}
	started := kind
	if kind == otherBarnabas {
		started, program = peers.Barnabas, o.other
	}
	dir := filepath.Join(o.dir, s.name)
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "figures.json")
	cmd := exec.Command("unshare", "--net", "--mount", self, "-gray-inside", "-only", s.name, "-brokers", string(started), "-dir", dir, "-json", path)
	cmd.Env = append(os.Environ(), "BARNABAS_PROGRAM="+program)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var figures []figure
	err = json.Unmarshal(data, &figures)
	for _, f := range figures {
		t.add(string(kind), f.Name, f.Unit, f.Values[0])
	}
	return err
}

// measureGray measures one scenario on one kind of broker, and writes the figures to the file of -json.
func measureGray(o options) error {
	s := grayScenarios[slices.IndexFunc(grayScenarios, func(s grayScenario) bool { return s.name == o.only })]
	c, err := cluster.New(cluster.Options{Dir: o.dir, Kinds: o.kindsInRound(0), Brokers: clusterSize, Machines: true,
		Config: map[string]string{"min.insync.replicas": "2"}})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.StartAll(); err != nil {
		return err
	}
	if err := c.Connect(); err != nil {
		return err
	}
	w, err := writer.Start(c, c.Nodes()...)
	if err != nil {
		return err
	}
	sick, err := c.Controller()
	if err != nil {
		return err
	}
	if !s.hitsController {
		sick = c.Other(sick)
	}
	failedBefore := len(w.Failures())
	if err := s.start(sick); err != nil {
		return err
	}
	began := time.Now()
	time.Sleep(grayWatch)

	var t table
	cluster.WaitTimeout = grayWatch / 3
	took, err := w.WaitForWrites(began)
	switch {
	case err != nil: // a result, and no error of the benchmark
		t.add(o.brokers, s.name+": no recovery within", "s", time.Since(began).Seconds())
	case s.measuresP99:
		time.Sleep(grayWatch / 3)
		t.add(o.brokers, s.name+": p99 after a minute", "ms", 1000*w.P99(began.Add(grayWatch)).Seconds())
	default:
		t.add(o.brokers, s.name+": all take writes after", "s", took.Seconds())
	}
	t.add(o.brokers, s.name+": failed writes", "requests", float64(len(w.Failures())-failedBefore))
	return writeJSON(o.out, t.figures)
}
