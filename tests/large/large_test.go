//go:build peers

// Package large runs every tool against one large cluster: each command that reads, each method of package adminapi and each
// page of the console. The output must be complete, and no process may take more than 1 GB.
//
// The tests walk the command tree, the table of methods and the console's routes. A new entry in one of these fails them until it
// has a line here, or a reason why it needs none. The first tier runs the same lines against a small cluster.
package large

import (
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
)

var hold = flag.Bool("hold", false, "keep the cluster and all output after the tests, until an interrupt")

const (
	// maxResidentBytes bounds the peak resident memory of each broker and of each command.
	maxResidentBytes = 1_000_000_000
	// nameBytes is the length of all names. A topic can have no longer one.
	nameBytes = 249
	// recordsEach is the number of records in each partition. Groups have committed the first, so each offset has a lag of 1.
	recordsEach = 2
	// aclsEach is the number of ACLs for each group: one for the group, two for its topic, and one for a topic that is gone.
	aclsEach = 4
)

// family is a set of names that differ in a number, such as orders-00017-xxx.
type family struct {
	prefix string
	count  int
}

func (f family) name(n int) string {
	head := fmt.Sprintf("%s%05d-", f.prefix, n)
	return head + strings.Repeat("x", nameBytes-len(head))
}

func (f family) names() []string {
	names := make([]string, f.count)
	for n := range names {
		names[n] = f.name(n)
	}
	return names
}

// first returns the family of the first count names, or of all if there are fewer.
func (f family) first(count int) family { return family{f.prefix, min(count, f.count)} }

// size says what a cluster has.
type size struct {
	isFull            bool // checks and periodic tasks are costly, and so are rarer
	partitionsEach    int  // of each of topics and mirrored
	offsetsPartitions int  // of __consumer_offsets

	topics     family // with three replicas; the second is encrypted
	tiered     int    // so many topics at the end keep their first record in the object store
	groups     family // group n has offsets in topic n modulo their number; the first group has offsets in all topics
	principals family // principal n has the ACLs for group n
	users      int    // so many principals have a password, a quota and a delegation token
	subjects   family

	mirrored       family // topics that a mirror copies
	mirroredGroups family // groups whose offsets it copies
	failed         family // topics of the mirror that the source has created anew; each is an open incident
	unmirrored     family // topics and subjects that only the source has
}

// smallSize has enough groups to fill more than one page of the console.
var smallSize = size{partitionsEach: 2, offsetsPartitions: 3, topics: family{"orders-", 6}, tiered: 1,
	groups: family{"readers-", 54}, principals: family{"service-", 54}, users: 3, subjects: family{"events-", 3},
	mirrored: family{"copied-", 2}, mirroredGroups: family{"moved-", 2}, failed: family{"replaced-", 2},
	unmirrored: family{"spare-", 2}}

// allTopics and allPartitions count the whole cluster, with __consumer_offsets and _schemas.
func (s size) allTopics() int { return s.topics.count + s.mirrored.count + s.failed.count + 2 }
func (s size) allPartitions() int {
	return s.partitions() + s.mirrored.count*s.partitionsEach + s.failed.count + s.offsetsPartitions + 1
}

// allGroups counts liveGroup too.
func (s size) allGroups() int { return s.groups.count + s.mirroredGroups.count + 1 }

func (s size) partitions() int { return s.topics.count * s.partitionsEach }
func (s size) acls() int       { return s.groups.count * aclsEach }

// offsets returns the number of committed offsets of all groups.
func (s size) offsets() int { return s.partitions() + (s.groups.count-1)*s.partitionsEach }

func TestToolOutputIsComplete(t *testing.T) {
	t.Parallel()
	testToolOutput(t, smallSize)
}

func testToolOutput(t *testing.T, s size) {
	c := startCluster(t, s)
	if *hold {
		defer c.waitForInterrupt()
	}
	c.fill(t)
	c.writeInputs(t)
	var beside sync.WaitGroup // debug bundle waits five seconds for a profile
	beside.Go(func() { t.Run("node", func(t *testing.T) { c.runCommands(t, c.nodeCommands()) }) })
	t.Run("pages", func(t *testing.T) { c.loadPages(t, c.visits()) })
	t.Run("commands", func(t *testing.T) { c.runCommands(t, c.readingCommands()) })
	t.Run("methods", c.callMethods)
	beside.Wait()
	t.Run("changes", func(t *testing.T) { c.runCommands(t, c.changingCommands()) })
	c.checkMethodsWereCalled(t)
	c.checkBrokers(t)

	// The lists of problems are longest when a broker is down.
	last := c.brokers[brokerCount-1]
	c.brokers = c.brokers[:brokerCount-1]
	must(t, last.Stop(waitTimeout))
	c.waitForOutput(t, command("cluster info", has("0 without a leader, %d under-replicated", c.allPartitions())))
	t.Run("pages with a broker down", func(t *testing.T) { c.loadPages(t, c.visitsWithBrokerDown()) })
	t.Run("commands with a broker down", func(t *testing.T) { c.runCommands(t, c.commandsWithBrokerDown()) })
	c.checkBrokers(t)
}

func (c *fixture) waitForInterrupt() {
	fmt.Printf("Process %d holds the cluster. Its files and the output are in %s.\nexport %s\nConsole: %s\n",
		os.Getpid(), c.dir, strings.Join(c.environment(), " "), c.console)
	interrupt := make(chan os.Signal, 1)
	signal.Notify(interrupt, os.Interrupt, syscall.SIGTERM)
	<-interrupt
}
