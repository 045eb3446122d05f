//go:build long

// Package moves takes whole applications from three brokers of Apache Kafka to a mirror, by the steps of the guides.
//
// It needs root. "-applications flink -failovers 2" runs less. With -planted, the failovers must fail.
package moves

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

var (
	chosen = flag.String("applications", "all", "all, or some of "+strings.Join(applicationNames, ","))
	source = flag.String("source", string(peers.Apache44),
		"the kind of brokers at the first site; barnabas needs less CPU time")
	failovers   = flag.Int("failovers", 20, "how many failovers there are")
	breakFor    = flag.Duration("break", 2*time.Minute, "how long the link is down before the first switch")
	seed        = flag.Uint64("seed", 0, "of the moments of the failovers; 0 takes a new one")
	waitTimeout = flag.Duration("wait-timeout", 10*time.Minute, "how long one wait may take")
	planted     = flag.Bool("planted", false, "let offsets wait for no topic; the test of failovers must then fail")
)

const firstSite, secondSite = "first", "second"

// ranInNamespace runs the test again in a network namespace, in which it can add links, and reports true: the caller must then
// return. In that namespace it reports false.
func ranInNamespace(t *testing.T) bool {
	if netns.IsInside() {
		return false
	}
	if os.Geteuid() != 0 {
		t.Skip("the links between the sites need root")
	}
	// The namespace reaches no registry, so everything is installed first.
	check(t, tools.Install(t.Output(), "ip"))
	cache := peers.CacheFor(t)
	_, err := chosenApplications(t, cache)
	check(t, err)
	check(t, cache.ForLongRun(peers.Kind(*source), &peers.BrokerOptions{}))
	program, err := cache.Barnabas()
	check(t, err)
	t.Setenv("BARNABAS_PROGRAM", program)
	check(t, netns.RerunTest(t, netns.Options{}))
	return true
}

func TestPlannedMoveIsExact(t *testing.T) {
	if ranInNamespace(t) {
		return
	}
	m := startMove(t, "old")
	m.createMirror(moveGuide.says(t, "barnabas mirror create old '*' --from old-1:9093 --from-config old.properties --execute"))
	m.breakLinks()
	m.promote()
}

// The first site goes on after each failover, as in a rehearsal. Its links are broken, so the second site cannot distinguish that from a
// disaster. The planned move at the end shows that the rehearsals have left nothing behind.
func TestNoInputLacksItsResultAfterFailover(t *testing.T) {
	if ranInNamespace(t) {
		return
	}
	m := startMove(t, "east")
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("-seed %d", *seed)
	random := rand.New(rand.NewPCG(*seed, 0))
	m.createMirror(siteGuide.says(t, "barnabas mirror create east '*' --from east-1:9093 --from-config east.properties --execute"))
	m.breakLinks()
	for n := range *failovers {
		m.logf("failover %d of %d", n+1, *failovers)
		m.loseFirstSite(random)
		m.failOver()
		m.undo()
	}
	m.promote()
}

// move has two sites, and applications that run at the first.
type move struct {
	t             *testing.T
	mirror        string // its name
	first, second *site
	applications  []application

	feeding sync.Mutex // held while numbers are fed, and guards the fields below
	isFed   bool       // the first site gets numbers all the time
	next    int        // no number is fed twice
	atFirst []int      // those that the first site has got
}

func startMove(t *testing.T, mirror string) *move {
	check(t, netns.BringUpLoopback())
	cache := peers.CacheFor(t)
	dir := workdir.New(t)
	m := &move{t: t, mirror: mirror}
	var err error
	m.applications, err = chosenApplications(t, cache)
	check(t, err)
	m.first = startSite(t, cache, peers.Kind(*source), filepath.Join(dir, firstSite), 9100)
	m.second = startSite(t, cache, peers.Barnabas, filepath.Join(dir, secondSite), 9200)
	m.logf("both sites run")
	m.grantPermissions()
	for _, a := range m.applications {
		a.prepare(m.first)
	}
	m.feedOnce(m.first, 30)
	for _, a := range m.applications {
		a.start(m.first, atFirstSite)
	}
	m.awaitResults(m.first)

	var feeder sync.WaitGroup
	feeder.Go(m.feedFirstSite)
	t.Cleanup(feeder.Wait)
	m.setFed(true)
	return m
}

// grantPermissions gives the users their permissions at the first site. The second gets only those that a mirror does not copy.
func (m *move) grantPermissions() {
	const allow = "barnabas acl create --allow-principal "
	const prefixed = " --resource-pattern-type prefixed"
	moveGuide.says(m.t, "give a user Describe and DescribeConfigs on the topics and groups, and Read on the topics")
	moveGuide.says(m.t, "the user also needs Describe on the cluster")
	m.first.run(allow + "User:mirror --operation Read --operation Describe --operation DescribeConfigs --topic '*'")
	m.first.run(allow + "User:mirror --operation Describe --operation DescribeConfigs --group '*'")
	m.first.run(allow + "User:mirror --operation Describe --cluster")

	m.first.run(allow + "User:shop --operation Read --operation Write --operation Create --operation Delete --operation DescribeConfigs " +
		shopTopics + prefixed)
	m.first.run(allow + "User:shop --operation Read --operation DescribeConfigs --group orders --group connect-" + prefixed)
	moveGuide.says(m.t, "ACLs on the cluster and on transactional ids, are not copied**: create them on the target")
	for _, s := range []*site{m.first, m.second} {
		s.run(allow + "User:shop --operation Write --transactional-id orders" + prefixed)
		s.run(allow + "User:shop --operation Write --transactional-id connect-cluster-" + prefixed)
	}
}

const shopTopics = "--topic orders --topic _connect-"

// operate runs a command of a guide against the second site, with the name of this mirror. It logs the sums and warnings with
// which the output begins, and adds the whole to the file commands.log.
func (m *move) operate(line string) string {
	m.t.Helper()
	line = strings.Replace(line+" ", " old ", " "+m.mirror+" ", 1)
	began := time.Now()
	output := m.second.run(line)
	head, _, _ := strings.Cut(output, "\nTOPIC ")
	m.logf("%s(%v)\n%s", line, time.Since(began).Round(time.Second), head)
	check(m.t, appendToFile(filepath.Join(m.second.dir, "commands.log"), fmt.Appendf(nil, "$ %s\n%s\n", line, output)))
	return output
}

// createMirror runs a guide's command, with ACLs, and with the topics that its plan asks for.
func (m *move) createMirror(line string) {
	writeProperties(m.t, filepath.Join(m.second.dir, m.mirror+".properties"), loginOf("mirror"))
	line = strings.Replace(line, m.mirror+"-1:9093", m.first.forMirror, 1) + " --acls --group '*'"
	plan := m.operate(strings.Replace(line, " --execute", "", 1))
	if slices.ContainsFunc(m.applications, func(a application) bool { return a.common().name == "connect" }) {
		if !strings.Contains(plan, "without _connect-configs, _connect-offsets, _connect-status") {
			m.t.Error("the plan does not warn that Kafka Connect would lack its topics")
		}
		line += " " + moveGuide.says(m.t, "'_connect-*'")
	}
	began := time.Now()
	m.operate(line)
	if *planted {
		m.operate("barnabas mirror create old --replace --ignore '*' --execute")
	}
	m.awaitMirror(began)
}

// awaitMirror waits until the mirror has no problem, and each application has offsets that the first site had after a time. An
// application without a group needs the records of that time.
func (m *move) awaitMirror(since time.Time) {
	testkit.Eventually(m.t, "the mirror", func() error {
		m.checkApplicationsRun()
		stdout, stderr, err := m.second.try("barnabas mirror describe -o json")
		if err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		var reports []mirrorapi.Report
		check(m.t, json.Unmarshal([]byte(stdout), &reports))
		isFollowing := reports[0].Summary().Problems == 0
		for _, a := range m.applications {
			if a.common().group == "" {
				isFollowing = isFollowing && hasRecordsOf(reports[0], since)
				continue
			}
			isCopied := func(g mirrorapi.Group) bool { return g.Name == a.common().group && g.CopiedMs >= since.UnixMilli() }
			isFollowing = isFollowing && slices.ContainsFunc(reports[0].GroupStates, isCopied)
		}
		if !isFollowing {
			stdout, stderr, _ = m.second.try("barnabas mirror describe")
			return errors.New(stdout + stderr)
		}
		return nil
	}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
}

// hasRecordsOf reports whether all topics of a mirror have the records that the source had at a time.
func hasRecordsOf(r mirrorapi.Report, at time.Time) bool {
	isBehind := func(p mirrorapi.Partition) bool { return p.CaughtUpMs < at.UnixMilli() }
	lacksRecords := func(t mirrorapi.Topic) bool {
		return len(t.Led) < t.PartitionCount || slices.ContainsFunc(t.Led, isBehind)
	}
	return len(r.TopicStates) > 0 && !slices.ContainsFunc(r.TopicStates, lacksRecords)
}

// breakLinks cuts the first site off for a while. The mirror must come back without help.
func (m *move) breakLinks() {
	m.first.setLinksBroken(true)
	time.Sleep(*breakFor)
	m.operate(siteGuide.says(m.t, "barnabas mirror list"))
	m.first.setLinksBroken(false)
	m.awaitMirror(time.Now())
	m.operate(moveGuide.says(m.t, "barnabas mirror describe old"))
}

// loseFirstSite breaks and restores the links of single brokers at random, and then breaks all. So some partitions and groups are
// far behind others, and some are just catching up.
func (m *move) loseFirstSite(random *rand.Rand) {
	isBroken := make([]bool, len(m.first.links))
	var story []string
	for range 1 + random.IntN(7) {
		broker, pause := random.IntN(len(isBroken)), time.Duration(random.IntN(12_000))*time.Millisecond
		isBroken[broker] = !isBroken[broker]
		m.first.links[broker].SetBroken(isBroken[broker])
		time.Sleep(pause)
		story = append(story, fmt.Sprint(isBroken, " for ", pause))
	}
	m.first.setLinksBroken(true)
	m.logf("the first site is lost; its links were broken so: %s", strings.Join(story, ", "))
	for _, a := range m.applications {
		a.noteSwitch(m.first, byFailover)
	}
	m.setFed(false) // that leaves the CPU to the second site
}

func (m *move) failOver() {
	plan := m.second.run(siteGuide.says(m.t, "barnabas mirror failover east"))
	if slices.ContainsFunc(m.applications, isDebezium) && !strings.Contains(plan, "Debezium") {
		m.t.Error("the plan does not warn of connectors whose source cannot go back")
	}
	m.operate(siteGuide.says(m.t, "barnabas mirror failover east --execute"))
	m.feedOnce(m.second, 30) // an offset beyond the copy would skip these
	for _, a := range m.applications {
		a.start(m.second, byFailover)
	}
	m.awaitResults(m.second)
}

func (m *move) undo() {
	siteGuide.says(m.t, "Run a copy of your applications against west.")
	m.first.setLinksBroken(false)
	for _, a := range m.applications {
		a.stop(m.second, byFailover)
	}
	m.setFed(true)
	m.operate(siteGuide.says(m.t, "barnabas mirror undo east --save-to rehearsal --execute"))
	check(m.t, os.RemoveAll(filepath.Join(m.second.dir, "rehearsal")))
	m.awaitMirror(time.Now())
}

// promote moves the applications as planned. All but the share group have a backlog then, and all get more at the second site.
func (m *move) promote() {
	for _, a := range m.applications {
		if !isShareGroup(a) {
			a.stop(m.first, byPromotion)
		}
	}
	m.setFed(false)
	m.feedOnce(m.first, 30)
	if i := slices.IndexFunc(m.applications, isShareGroup); i >= 0 {
		m.applications[i].stop(m.first, byPromotion)
	}
	before := map[application]map[string]tally{}
	for _, a := range m.applications {
		a.noteSwitch(m.first, byPromotion)
		before[a] = m.readResults(a, m.first)
	}
	moveGuide.says(m.t, "you can then remove the Write ACLs on the source")
	m.first.run("barnabas acl delete --force --allow-principal User:shop --operation Write --resource-pattern-type prefixed " + shopTopics)

	plan := m.operate(moveGuide.says(m.t, "barnabas mirror promote old"))
	if !strings.Contains(plan, "User:shop") {
		m.t.Error("the plan does not name the principal that has lost its permission to write")
	}
	m.operate(moveGuide.says(m.t, "barnabas mirror promote old --restore-writes User:shop --execute"))
	m.first.kill()
	fed := slices.Concat(m.atFirst, m.feedOnce(m.second, 30))
	for _, a := range m.applications {
		a.start(m.second, byPromotion)
	}
	m.awaitResults(m.second)
	m.operate(moveGuide.says(m.t, "barnabas mirror delete old"))
	fed = append(fed, m.feedOnce(m.second, 30)...)
	m.awaitResults(m.second)
	for _, a := range m.applications {
		a.stop(m.second, byPromotion)
	}
	for _, a := range m.applications {
		m.checkExact(a, fed, before[a])
	}
}

func isShareGroup(a application) bool { return a.common().name == "share" }

func isDebezium(a application) bool { return a.common().name == "debezium" }

// checkExact compares the results after a planned move with all inputs. An application without transactions may have repeated work
// at the first site, which before shows.
func (m *move) checkExact(a application, fed []int, before map[string]tally) {
	if a.common().sharesInput { // the first site has also read the inputs of the rehearsals
		var err error
		fed, err = a.inputs(m.second)
		check(m.t, err)
	}
	for name, after := range m.readResults(a, m.second) {
		lacking, repeated := after.lacking(fed), after.repeats()-before[name].repeats()
		m.logf("%s has %d results for %d inputs; the move has repeated %d", name, after.count, len(fed), repeated)
		if len(lacking) > 0 || repeated != 0 {
			m.t.Errorf("%s is not exact; it lacks %v", name, lacking)
		}
		if len(after.has) > len(fed) {
			m.t.Errorf("%s has results of a rehearsal", name)
		}
	}
}

func (m *move) readResults(a application, at *site) (results map[string]tally) {
	testkit.Eventually(m.t, "the results of "+a.common().name, func() (err error) {
		m.checkApplicationsRun()
		results, err = a.results(at)
		return err
	}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
	return results
}

// awaitResults waits until each input that a site has now has its result there.
func (m *move) awaitResults(at *site) {
	for _, a := range m.applications {
		var summary []string
		testkit.Eventually(m.t, "the results of "+a.common().name+" at the "+at.name+" site", func() error {
			m.checkApplicationsRun()
			inputs, err := a.inputs(at)
			if err != nil {
				return err
			}
			results, err := a.results(at)
			if err != nil {
				return err
			}
			summary = []string{fmt.Sprint(len(inputs), " inputs")}
			for name, r := range results {
				if lacking := r.lacking(inputs); len(lacking) > 0 {
					return fmt.Errorf("%s lacks %d of %d inputs, such as %v", name, len(lacking), len(inputs),
						lacking[:min(len(lacking), 20)])
				}
				summary = append(summary, fmt.Sprintf("all in %s with %d repeats", name, r.repeats()))
			}
			return nil
		}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
		m.logf("%s at the %s site: %s", a.common().name, at.name, strings.Join(summary, ", "))
	}
}

// feedFirstSite gives each application ten numbers a second, until the test ends.
func (m *move) feedFirstSite() {
	for ; m.t.Context().Err() == nil; time.Sleep(500 * time.Millisecond) {
		var err error
		m.feeding.Lock()
		if m.isFed {
			_, err = m.feedLocked(m.first, 5)
		}
		m.feeding.Unlock()
		if err != nil && m.t.Context().Err() == nil {
			m.t.Error(err)
			return
		}
	}
}

func (m *move) setFed(isFed bool) {
	m.feeding.Lock()
	defer m.feeding.Unlock()
	m.isFed = isFed
}

func (m *move) feedOnce(at *site, count int) []int {
	m.feeding.Lock()
	defer m.feeding.Unlock()
	numbers, err := m.feedLocked(at, count)
	check(m.t, err)
	return numbers
}

func (m *move) feedLocked(at *site, count int) (numbers []int, err error) {
	for range count {
		numbers = append(numbers, m.next)
		m.next++
	}
	if at == m.first {
		m.atFirst = append(m.atFirst, numbers...)
	}
	for _, a := range m.applications {
		if err := a.feed(at, numbers); err != nil {
			return nil, fmt.Errorf("feed %s at the %s site: %w", a.common().name, at.name, err)
		}
	}
	return numbers, nil
}

// logf adds the time of day, which the logs of brokers and applications have too.
func (m *move) logf(format string, args ...any) {
	m.t.Helper()
	m.t.Logf("%s %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// checkApplicationsRun fails the test if an application has exited.
func (m *move) checkApplicationsRun() {
	m.t.Helper()
	for _, a := range m.applications {
		for _, j := range a.common().jvms {
			j.checkRuns()
		}
	}
}

// pollInterval is long because the checks run commands or read whole topics.
const pollInterval = 2 * time.Second

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
