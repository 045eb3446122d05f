//go:build peers

package faults

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit/faultystore"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// fault is something that happens to a broker, or to the cluster.
type fault struct {
	name, what string
	needs      needs
	// start has it happen, and returns what ends it; nil if it is over already.
	start func(r *run, n *cluster.Node) (heal func() error, err error)
	// It lasts for a random time between these, or until the others serve everything if that is said of it.
	least, most  time.Duration
	served       bool
	onlyByName   bool // it does not happen unless the scenario or -only names it
	sparesBroker bool // the broker that start is given stays healthy, unless its process exits
	looksDead    bool // the broker may be fenced at once, although its process runs
}

// needs is what a fault needs of a cluster.
type needs int

const (
	machines       needs = 1 << iota // Options.Machines
	zookeeper                        // Options.ZooKeeper
	others                           // three brokers or more: two go on while one is offline
	onlyOurs                         // no broker of Apache Kafka
	controllers                      // three or more that are no brokers
	encrypted                        // Options.Encrypted
	tiered                           // Options.Tiering
	ourControllers                   // neither ZooKeeper nor any node of Apache Kafka
	ensemble                         // three servers of ZooKeeper or more
	kerberos                         // scenario.secure
	fileSystems                      // Options.FileSystems or Options.Machines
)

func (n needs) String() string {
	var names []string
	for i, name := range []string{"Options.Machines", "Options.ZooKeeper", "three brokers", "only brokers of Barnabas",
		"three controllers", "Options.Encrypted", "Options.Tiering",
		"only controllers and brokers of Barnabas", "three servers of ZooKeeper", "Kerberos", "Options.FileSystems"} {
		if n&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// A healer for faults that end when brokers are started again.
func startAgain(r *run, nodes ...*cluster.Node) func() error {
	return func() error { return r.c.StartNodes(nodes...) }
}

// startIfEnded starts a broker that has given up, or does so within some time.
func startIfEnded(n *cluster.Node) error {
	if !n.EndsWithin(5 * time.Second) {
		return nil
	}
	return n.Start()
}

func kill(r *run, n *cluster.Node) (func() error, error) {
	n.Kill()
	return startAgain(r, n), nil
}

func hangDisk(r *run, n *cluster.Node) (func() error, error) {
	d := r.disk(n)
	return d.Thaw, d.Freeze()
}

// freeze stops the process until heal. A leader that wakes up still believes that it leads.
func freeze(_ *run, n *cluster.Node) (func() error, error) {
	return func() error { return n.Signal(syscall.SIGCONT) }, n.Signal(syscall.SIGSTOP)
}

// failOver has a fault happen to the active controller, and waits until another one has taken over.
func failOver(start func(*run, *cluster.Node) (func() error, error)) func(*run, *cluster.Node) (func() error, error) {
	return func(r *run, _ *cluster.Node) (func() error, error) {
		old, err := r.c.Controller()
		if err != nil {
			return nil, err
		}
		heal, err := start(r, old)
		if err != nil {
			return nil, err
		}
		successor, err := r.c.WaitForSuccessor(old)
		if err != nil {
			return nil, err
		}
		r.c.Logf("   node %d leads the metadata instead of node %d", successor.ID, old.ID)
		return heal, nil
	}
}

// isolate takes the machine off the network until heal.
func isolate(_ *run, n *cluster.Node) (func() error, error) {
	return func() error { return n.Isolate(false) }, n.Isolate(true)
}

// firewall returns the start of a fault that adds rules to the broker's firewall until heal.
func firewall(addRules func(*cluster.Node) error) func(*run, *cluster.Node) (func() error, error) {
	return func(_ *run, n *cluster.Node) (func() error, error) { return n.ClearFirewall, addRules(n) }
}

// dropPort drops a random direction of a random listener until heal.
func dropPort(r *run, n *cluster.Node) (func() error, error) {
	listener, name := cluster.BrokerListener, "broker"
	if r.c.Random.Intn(2) == 0 {
		listener, name = cluster.ControllerListener, "controller"
	}
	drop, direction := n.DropIncoming, "incoming"
	if r.c.Random.Intn(2) == 0 {
		drop, direction = n.DropOutgoing, "outgoing"
	}
	r.c.Logf("   %s packets for the %s port", direction, name)
	return n.ClearFirewall, drop(listener)
}

// fillDisk leaves no room on one of the broker's disks until heal.
func fillDisk(r *run, n *cluster.Node) (func() error, error) {
	free, err := r.disk(n).Fill()
	return func() error {
		if !n.Kind.IsApache() {
			if err := free(); err != nil {
				return err
			}
			return startIfEnded(n)
		}
		// Apache Kafka takes a directory offline for good at the first failed write. It ends if that was its last one, or held the metadata.
		if n.EndsWithin(time.Second) {
			r.c.Logf("   broker %d has ended: %v", n.ID, n.Err())
		}
		n.Kill()
		if err := free(); err != nil {
			return err
		}
		return n.Start()
	}, err
}

var faults = []fault{
	// Processes.
	{name: "kill", what: "kill -9", served: true, most: 12 * time.Second, start: kill},
	{name: "killTwo", what: "kill -9 of two brokers at once; nothing can be decided until they are back",
		needs: others, most: 2 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			other := r.c.Other(n)
			n.Kill()
			other.Kill()
			return startAgain(r, n, other), nil
		}},
	{name: "killAll", what: "kill -9 of all brokers at once", needs: others, start: func(r *run, _ *cluster.Node) (func() error, error) {
		for _, n := range r.c.Nodes() {
			n.Signal(syscall.SIGKILL)
		}
		for _, n := range r.c.Nodes() {
			<-n.Done()
		}
		return startAgain(r, r.c.Nodes()...), nil
	}},
	{name: "killController", what: "kill -9 of the node that leads the metadata", sparesBroker: true, needs: others,
		served: true, most: 12 * time.Second, start: func(r *run, _ *cluster.Node) (func() error, error) {
			n, err := r.c.Controller()
			if err != nil {
				return nil, err
			}
			r.c.Logf("   node %d leads the metadata", n.ID)
			n.Kill()
			return startAgain(r, n), nil
		}},
	{name: "freeze", what: "SIGSTOP for up to 15 s", served: true, least: time.Second, most: 15 * time.Second, start: freeze},
	{name: "freezeAll", what: "SIGSTOP of all brokers at once", needs: others | ourControllers, least: 5 * time.Second, most: 35 * time.Second, start: freezeAll},
	{name: "overlap", what: "two brokers have faults that overlap", needs: machines | others | ourControllers,
		least: time.Second, most: 12 * time.Second, start: overlapFaults},
	{name: "freezeController", what: "SIGSTOP of the active controller until another leads; it wakes up as the old leader",
		needs: controllers, served: true, most: 10 * time.Second, start: failOver(freeze)},
	{name: "pauses", what: "SIGSTOP for 1 s in every 1.25 s", needs: machines | others | ourControllers,
		served: true, least: 5 * time.Second, most: 30 * time.Second, start: func(_ *run, n *cluster.Node) (func() error, error) {
			return n.PauseRepeatedly(), nil
		}},
	{name: "stop", what: "a clean stop and start", served: true, most: 5 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
		return startAgain(r, n), n.Stop(cluster.WaitTimeout)
	}},
	{name: "descriptors", what: "every open fails for a lack of descriptors", least: time.Second, most: 10 * time.Second,
		needs: onlyOurs, start: func(_ *run, n *cluster.Node) (func() error, error) {
			return func() error { return errors.Join(n.LimitDescriptors(false), startIfEnded(n)) }, n.LimitDescriptors(true)
		}},
	{name: "reset", what: "connections of clients are reset, over and over", sparesBroker: true, start: func(r *run, _ *cluster.Node) (func() error, error) {
		for range 20 {
			r.c.Connections.Reset()
			r.pause(0, 500*time.Millisecond)
		}
		return nil, nil
	}},

	// Files of a process that does not run.
	{name: "tear", what: "kill -9, and the newest segments of some partitions end with garbage", start: func(r *run, n *cluster.Node) (func() error, error) {
		n.Kill()
		return startAgain(r, n), n.TearTails(replicas, r.c.Random)
	}},
	{name: "damage", what: "kill -9, and the newest segments of some partitions lose their last bytes",
		needs: others, start: func(r *run, n *cluster.Node) (func() error, error) {
			n.Kill()
			return startAgain(r, n), n.CutTails(replicas, r.c.Random)
		}},
	{name: "newDisk", what: "a broker comes back with empty disks", needs: others | onlyOurs, start: func(r *run, n *cluster.Node) (func() error, error) {
		n.Kill()
		return startAgain(r, n), n.EmptyDisks()
	}},
	{name: "cutLastReplica", what: "a follower stops cleanly, and the last replica in sync loses its power and the end of its log",
		needs: others | ourControllers, start: cutLastReplica},

	// Operators.
	{name: "roll", what: "a restart of all brokers, one by one", start: func(r *run, _ *cluster.Node) (func() error, error) {
		for _, n := range r.c.Nodes() {
			if err := n.Stop(cluster.WaitTimeout); err != nil {
				return nil, err
			}
			if err := n.Start(); err != nil {
				return nil, err
			}
			if err := r.c.WaitForReplicas(); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}},
	{name: "reassign", what: "partitions get two replicas, then three in another order", sparesBroker: true,
		needs: others, start: func(r *run, _ *cluster.Node) (func() error, error) {
			if err := r.reassign(2); err != nil {
				return nil, err
			}
			return nil, r.reassign(3)
		}},
	{name: "reassignAndKill", what: "the same, with kill -9 while the third replicas are filled",
		needs: others | ourControllers, most: 5 * time.Second, start: killDuringReassignment},
	{name: "elect", what: "preferred leaders are elected", sparesBroker: true, needs: others, start: func(r *run, _ *cluster.Node) (func() error, error) {
		return nil, r.c.WaitFor("an election", func(ctx context.Context) error {
			_, err := r.c.Admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
			return err
		})
	}},
	{name: "rotateKeys", what: "the keys are replaced and the old one is discarded, with kill -9 at each step", needs: encrypted, start: rotateKeys},
	{name: "deletions", what: "checks when DeleteRecords returns while a follower is frozen", needs: others, onlyByName: true, start: checkDeletions},

	// Networks.
	{name: "cut", what: "all connections of a broker are closed, up to five times within two seconds",
		needs: machines | onlyOurs, start: func(r *run, n *cluster.Node) (func() error, error) {
			for range 1 + r.c.Random.Intn(5) {
				if err := n.CutConnections(); err != nil {
					return nil, err
				}
				r.pause(0, 400*time.Millisecond)
			}
			return nil, nil
		}},
	{name: "isolate", what: "no connection between a broker and anything else", needs: machines | others,
		served: true, least: time.Second, most: 20 * time.Second, start: isolate},
	{name: "isolateController", what: "the same for the active controller, until another leads",
		needs: machines | controllers, served: true, most: 10 * time.Second, start: failOver(isolate)},
	{name: "partControllers", what: "no connection between a broker and the controllers until it is fenced; clients and brokers still reach it",
		needs: machines | others | controllers, served: true, least: time.Second, most: 15 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			if err := n.CutFromControllers(true); err != nil {
				return nil, err
			}
			return func() error { return n.CutFromControllers(false) }, r.c.WaitUntilFenced(n)
		}},
	{name: "partNodes", what: "no connection between a broker and the other nodes or ZooKeeper; clients still reach it",
		needs: machines | others, least: time.Second, most: 20 * time.Second, start: withoutZooKeeper(firewall((*cluster.Node).DropNodes))},
	{name: "partQuorum", what: "a firewall drops both directions of the controller's port; clients and brokers still reach the broker",
		needs: machines | others | ourControllers, least: time.Second, most: 20 * time.Second, start: firewall((*cluster.Node).DropControllers)},
	{name: "reject", what: "a firewall rejects what other nodes send to a running broker, which also loses ZooKeeper", looksDead: true,
		needs: machines | others, least: time.Second, most: 15 * time.Second, start: withoutZooKeeper(firewall((*cluster.Node).RejectNodes))},
	{name: "rejectBothWays", what: "the other brokers also reject what that broker sends", looksDead: true,
		needs: machines | others, least: time.Second, most: 15 * time.Second, start: withoutZooKeeper(rejectBothWays)},
	{name: "partPair", what: "no connection between two brokers, which others still reach", needs: machines | others,
		least: time.Second, most: 20 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			other := r.c.Other(n)
			r.health.harm(other.ID)
			return func() error { return errors.Join(n.Block(false, other), other.Block(false, n)) }, errors.Join(n.Block(true, other), other.Block(true, n))
		}},
	{name: "oneWay", what: "packets of one broker to another are lost, not those in the other direction",
		needs: machines | others, least: time.Second, most: 20 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			other := r.c.Other(n)
			r.health.harm(other.ID)
			return func() error { return n.Block(false, other) }, n.Block(true, other)
		}},
	{name: "mute", what: "packets of one broker to the others are lost, it still hears them and clients",
		needs: machines | others, least: time.Second, most: 20 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			return func() error { return n.Block(false, r.c.Nodes()...) }, n.Block(true, r.c.Nodes()...)
		}},
	{name: "loseClientResponses", what: "a broker gets the requests of clients, and its responses are lost", sparesBroker: true,
		needs: machines, least: time.Second, most: 15 * time.Second, start: firewall((*cluster.Node).DropResponsesToClients)},
	{name: "loseBrokerResponses", what: "the same for the requests of other brokers",
		needs: machines | others, least: time.Second, most: 20 * time.Second, start: firewall((*cluster.Node).DropResponsesToBrokers)},
	{name: "dropPort", what: "a firewall drops one direction of the broker's or the controller's port, between a node and the others",
		needs: machines | others | ourControllers, served: true, least: time.Second, most: 25 * time.Second, start: dropPort},
	{name: "forgetConnections", what: "the open connections between a broker and the other nodes go silent, and new ones work",
		needs: machines | others | ourControllers, served: true, least: time.Second, most: 20 * time.Second,
		start: firewall((*cluster.Node).ForgetConnections)},
	{name: "slowLink", what: "1 Mbit/s to a broker", needs: machines, least: 5 * time.Second,
		most: 20 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			if err := r.harmAllIfController(n); err != nil {
				return nil, err
			}
			return func() error { return n.SlowDown(false) }, n.SlowDown(true)
		}},

	// Disks.
	{name: "fullDisk", what: "no byte is left on a disk for some seconds; Apache Kafka is restarted after",
		needs: machines, least: time.Second, most: 10 * time.Second, start: fillDisk},
	{name: "hangDisk", what: "all writes to a disk hang, and then go on", needs: machines | others | ourControllers,
		served: true, least: time.Second, most: 25 * time.Second, start: hangDisk},
	{name: "failLog", what: "writes to one replica fail, the disk and all others go on; the broker is restarted after",
		needs: machines | others, served: true, least: time.Second, most: 15 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			repair, err := n.FailLog(replicas, r.c.Random)
			return func() error {
				if err := repair(); err != nil {
					return err
				}
				if err := n.Stop(cluster.WaitTimeout); err != nil {
					return err
				}
				return n.Start()
			}, err
		}},
	{name: "failDisk", what: "all writes to a disk fail; it is repaired, without what was not synced",
		needs: machines | others, served: true, least: time.Second, most: 20 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			d := r.disk(n)
			return func() error {
				if r.c.Disks == 1 && !n.EndsWithin(20*time.Second) {
					r.c.Logf("   broker %d goes on without a disk", n.ID)
				}
				n.Kill()
				if err := d.Repair(); err != nil {
					return err
				}
				return n.Start()
			}, d.Cut()
		}},
	{name: "powerCut", what: "the machine loses its power: what was not synced is gone", needs: machines | others,
		served: true, most: 5 * time.Second, start: func(_ *run, n *cluster.Node) (func() error, error) {
			return cutPower(n)
		}},
	{name: "powerCutSome", what: "the same, and half of the files had just been synced", needs: machines | others,
		served: true, most: 5 * time.Second, start: func(r *run, n *cluster.Node) (func() error, error) {
			for _, d := range n.Disks {
				if err := d.SyncSome(r.c.Random); err != nil {
					return nil, err
				}
			}
			return cutPower(n)
		}},
	{name: "blackout", what: "all brokers lose their power at once", needs: fileSystems | onlyOurs, onlyByName: true, start: blackOut},

	// The object store, beside the faults that it has all the time.
	{name: "storeFails", what: "the object store rejects everything, and a broker comes back with empty disks",
		needs: tiered | others, least: 5 * time.Second, most: 15 * time.Second, start: loseStore(faultystore.Fail)},
	{name: "storeHangs", what: "the same with a store that does not respond, at times beyond the brokers' deadline",
		needs: tiered | others, least: 15 * time.Second, most: 45 * time.Second, start: loseStore(faultystore.Hang)},
	{name: "uncleanElection", what: "a replica that lacks uploaded records is elected by force", needs: tiered | others, start: electUncleanly},

	// ZooKeeper.
	{name: "pause", what: "SIGSTOP for as long as a broker leaves the ISR and keeps its session with ZooKeeper",
		needs: zookeeper, least: cluster.SessionTimeout / 2, most: cluster.SessionTimeout / 2, start: freeze},
	{name: "deposeController", what: "another broker becomes the controller", needs: zookeeper, start: func(r *run, _ *cluster.Node) (func() error, error) {
		return nil, r.c.DeposeController()
	}},
	{name: "cutOff", what: "the broker's session with ZooKeeper expires, others lead, and clients and followers still reach it",
		needs: zookeeper | others, least: cluster.SessionTimeout, most: 2 * cluster.SessionTimeout, start: func(r *run, n *cluster.Node) (func() error, error) {
			connect := n.CutFromZooKeeper()
			return func() error {
				defer connect()
				return r.waitForService(time.Now())
			}, nil
		}},
	{name: "killZooKeeperServer", what: "one server of ZooKeeper is killed, which may be its leader", onlyByName: true,
		needs: zookeeper, least: time.Second, most: cluster.SessionTimeout, start: func(r *run, _ *cluster.Node) (func() error, error) {
			return r.c.KillZooKeeperServer(), nil
		}},
	{name: "loseZooKeeper", what: "ZooKeeper is offline for a minute, and all leaders go on",
		needs: zookeeper, start: func(r *run, _ *cluster.Node) (func() error, error) {
			// A leader that was paused before may yet put its followers out of the ISR, and could not take them back then.
			time.Sleep(cluster.SessionTimeout / 2)
			if err := r.c.WaitForReplicas(); err != nil {
				return nil, err
			}
			r.c.KillZooKeeper()
			for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
				if err := r.waitForService(time.Now()); err != nil {
					return nil, err
				}
			}
			return r.c.StartZooKeeper, nil
		}},
	{name: "cutOffController", what: "the controller's session with ZooKeeper expires, and clients and brokers still reach it",
		needs: zookeeper | others, onlyByName: true, least: cluster.SessionTimeout, most: 2 * cluster.SessionTimeout, start: cutOffController},
	{name: "killZooKeeperLeader", what: "kill -9 of the leader of the ensemble, so that another server leads",
		needs: ensemble, least: time.Second, most: 2 * cluster.SessionTimeout, start: harmZooKeeper(theLeader, killServer)},
	{name: "freezeZooKeeperLeader", what: "SIGSTOP of the leader of the ensemble; after 20 s another server leads",
		needs: ensemble, least: 5 * time.Second, most: 40 * time.Second, start: harmZooKeeper(theLeader, freezeServer)},
	{name: "freezeZooKeeperFollower", what: "SIGSTOP of another server, which still accepts connections",
		needs: ensemble, least: 5 * time.Second, most: 30 * time.Second, start: harmZooKeeper(aFollower, freezeServer)},
	{name: "killZooKeeperQuorum", what: "kill -9 of a majority of the servers",
		needs: ensemble, least: time.Second, most: 3 * cluster.SessionTimeout, start: harmZooKeeper(aMajority, killServer)},
	{name: "freezeZooKeeperQuorum", what: "SIGSTOP of a majority of the servers",
		needs: ensemble, least: 5 * time.Second, most: 3 * cluster.SessionTimeout, start: harmZooKeeper(aMajority, freezeServer)},

	// Kerberos. The longer outages outlast all tickets.
	{name: "killKDC", what: "kill -9 of the KDC", needs: kerberos, least: 5 * time.Second, most: 2 * ticketLifetime, start: killKDC},
	{name: "freezeKDC", what: "SIGSTOP of the KDC, which still accepts connections",
		needs: kerberos, least: 5 * time.Second, most: 2 * ticketLifetime, start: freezeKDC},
	{name: "reconnectWithoutKDC", what: "the KDC is offline until all tickets have expired, and then the leader of the ensemble is killed",
		needs: kerberos | ensemble, least: time.Second, most: 3 * cluster.SessionTimeout, start: reconnectWithoutKDC},
	{name: "replaceZooKeeperKeys", what: "ZooKeeper and the brokers' login there get new keys, and then the leader of the ensemble is killed",
		needs: kerberos | ensemble, least: time.Second, most: cluster.SessionTimeout, start: replaceZooKeeperKeys},
}

// replicas matches the directories of all partitions but those of internal topics.
const replicas = "[a-z]*-[0-9]*"

// disk returns one of a broker's disks.
func (r *run) disk(n *cluster.Node) *cluster.Disk { return n.Disks[r.c.Random.Intn(len(n.Disks))] }

func cutPower(n *cluster.Node) (heal func() error, err error) {
	err = n.CutPower()
	return func() error {
		if err := n.RepairDisks(); err != nil {
			return err
		}
		return n.Start()
	}, err
}
