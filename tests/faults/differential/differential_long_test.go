//go:build long

package differential

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

var (
	outcomesFlag = flag.String("outcomes", "", "a folder that keeps the outcomes; a run whose file exists there is not repeated")
	atOnceFlag   = flag.Int("situations", 2, "how many situations run at once")
	roundsFlag   = flag.Int("rounds", 6, "how often a cell runs while it is worse")
)

// shortestTimeout is the least wait after which a client gives up with its default settings.
const shortestTimeout = 5 * time.Second

// TestApplicationsFareNoWorse runs each situation on both brokers.
func TestApplicationsFareNoWorse(t *testing.T) { compareAll(t, situations) }

// compareAll takes situations of which the first has all clients.
func compareAll(t *testing.T, situations []situation) {
	if !netns.HasOwnMounts() {
		install(t, situations[0].clients())
	}
	slots := make(chan struct{}, *atOnceFlag)
	var running sync.WaitGroup
	for _, sit := range situations {
		slots <- struct{}{}
		running.Go(func() {
			t.Run(sit.name, sit.compare)
			<-slots
		})
	}
	running.Wait()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// install prepares what the runs need, because their networks reach no registry.
func install(t *testing.T, clients []*peers.Peer) {
	if os.Geteuid() != 0 {
		t.Skip("networks and file systems for the nodes need root")
	}
	tools.Need(t, "ip", "nft")
	cache := peers.CacheFor(t)
	program, err := cache.Barnabas()
	check(t, err)
	t.Setenv("BARNABAS_PROGRAM", program)
	for _, client := range clients {
		opened, err := client.Open(cache, "127.0.0.1:1", filepath.Join(t.TempDir(), "log"))
		check(t, err)
		opened.Close()
	}
	flag.Set("outcomes", cmp.Or(*outcomesFlag, t.TempDir()))
}

// compare fails for each cell that is worse than on Apache Kafka.
//
// Chance decides which broker a client asks, and whether a request is under way at the fault. So the worse cells run
// again. An error, a pause, a stall or a repetition counts if each round has it. A lost or skipped record counts even once, unless Apache
// Kafka has it in some round too.
func (sit situation) compare(t *testing.T) {
	apache := peers.Apache44
	if sit.isOnZooKeeper() {
		apache = peers.Apache39OverZK
	}
	cells := map[peers.Kind]map[string][]outcome{peers.Barnabas: {}, apache: {}}
	var worse, allowed map[string]string
	for run := 0; run < 2**roundsFlag; run++ {
		kind, round := []peers.Kind{peers.Barnabas, apache}[run%2], run/2+1
		outcomes := sit.run(t, kind, round, slices.Sorted(maps.Keys(worse)))
		for name, o := range outcomes {
			cells[kind][name] = append(cells[kind][name], o)
		}
		if run == 0 || netns.HasOwnMounts() { // such a process is for one of the runs
			continue
		}
		if outcomes == nil || t.Failed() {
			return
		}
		worse, allowed = sit.findWorse(cells[peers.Barnabas], cells[apache])
		t.Logf("%s, round %d: of %d cells, %d are worse, and %d differ as allowed", sit.name, round, len(cells[peers.Barnabas]),
			len(worse), len(allowed))
		if len(worse) == 0 {
			break
		}
	}
	for _, name := range slices.Sorted(maps.Keys(allowed)) {
		t.Log("allowed:", name, allowed[name])
	}
	for _, name := range slices.Sorted(maps.Keys(worse)) {
		t.Error("worse:", name, worse[name])
	}
}

// findWorse takes the outcomes of each cell in its rounds, and describes the cells that are worse.
func (sit situation) findWorse(ours, apache map[string][]outcome) (worse, allowed map[string]string) {
	worse, allowed = map[string]string{}, map[string]string{}
	for name, rounds := range ours {
		for _, harm := range []string{paused, stalled, failed, repeated, skipped, lost} {
			if harm == paused && !sit.expectsProgress(name) {
				continue
			}
			harmed := slices.DeleteFunc(slices.Clone(rounds), func(o outcome) bool {
				isAsBad := func(theirs outcome) bool { return !slices.Contains(o.harms(theirs), harm) }
				return isAsBad(outcome{}) || slices.ContainsFunc(apache[name], isAsBad)
			})
			isChance := len(harmed) < len(rounds) && harm != lost && harm != skipped
			if len(harmed) == 0 || isChance {
				continue
			}
			list := worse
			if slices.ContainsFunc(harmed, func(o outcome) bool { return sit.allows(name, harm, o) }) {
				list = allowed
			}
			list[name] = fmt.Sprintf("has %s: %+v", harm, harmed[0])
		}
	}
	return worse, allowed
}

// expectsProgress reports whether an application has to keep working while the fault lasts. An administrator needs the metadata store.
func (sit situation) expectsProgress(name string) bool {
	_, isAdministrator := administrators[strings.Split(strings.TrimPrefix(name, "franz-go."), ".")[0]]
	return sit.sparesLeader && !isAdministrator
}

// allows reports whether docs/reference/differences.md lists a harm of an application for this situation.
func (sit situation) allows(name, harm string, o outcome) bool {
	switch {
	case sit.lacksProof:
		return harm == failed && o.Waited >= shortestTimeout
	case sit.isDemotion:
		return (harm == failed && !o.IsFatal) || (harm == repeated && strings.Contains(name, ".subscribe."))
	case sit.rejectsGroups:
		return harm == failed && strings.Contains(o.Error, "max size")
	}
	return false
}

// run returns the outcomes of one run, or nil. They come from a process with namespaces of its own, by a file.
func (sit situation) run(t *testing.T, kind peers.Kind, round int, only []string) (outcomes map[string]outcome) {
	name := fmt.Sprint(kind, "-", round)
	path := filepath.Join(*outcomesFlag, sit.name+"."+name+".json")
	t.Run(name, func(t *testing.T) {
		options := cluster.Options{Brokers: 3, Kinds: []peers.Kind{kind}, Machines: true, ZooKeeper: sit.isOnZooKeeper()}
		if sit.hasOwnController {
			options.Controllers, options.ControllerKind = 1, kind
		}
		if _, err := os.Stat(path); err == nil {
			return
		}
		if !netns.HasOwnMounts() {
			check(t, os.WriteFile(path+".only", []byte(strings.Join(only, " ")), 0o644))
		}
		if cluster.RanInNamespaces(t, options) {
			return
		}
		names, err := os.ReadFile(path + ".only")
		check(t, err)
		encoded, err := json.Marshal(sit.play(t, options, strings.Fields(string(names))))
		check(t, err)
		check(t, os.WriteFile(path, encoded, 0o644))
	})
	if encoded, err := os.ReadFile(path); err == nil {
		check(t, json.Unmarshal(encoded, &outcomes))
	}
	return outcomes
}
