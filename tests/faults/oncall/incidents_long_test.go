//go:build long

package oncall

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

var pictures = flag.String("pictures", "", "save the pictures of the guide in this folder; needs Chromium")

// trouble is a staged incident, with what the cluster must say about it.
type trouble struct {
	line   *regexp.Regexp // matches its line of cluster status, with the cause and the culprit
	link   string         // of the console's first page
	within time.Duration  // as the guide states
	began  time.Time
	named  bool
}

func expect(within time.Duration, link, pattern string, names ...any) *trouble {
	return &trouble{line: regexp.MustCompile(fmt.Sprintf(pattern, names...)), link: link, within: within, began: time.Now()}
}

// Each library causes all incidents of applications at the same time. A broker then becomes slow, while they go on.
func TestIncidentsAreNamed(t *testing.T) {
	s := startScene(t, 10)
	testkit.Eventually(t, "the healthy groups", func() bool { return strings.Count(s.run("group list"), "Stable") == len(s.services) },
		testkit.Within(5*time.Minute), testkit.Every(5*time.Second))
	var staged []*trouble
	for _, l := range s.libraries {
		staged = slices.Concat(staged, s.stageConsumers(l), s.stageProducers(l))
	}
	s.awaitNames(staged)
	if now := s.status(); !now.Healthy {
		t.Errorf("applications make the cluster unhealthy: %q", now.Problems)
	}
	for _, n := range s.Nodes() {
		s.run(fmt.Sprint("cluster can-restart ", n.ID))
	}
	top := s.run("top -n 2")
	if !regexp.MustCompile(`CLIENT.*\n.*backfill-`).MatchString(top) {
		t.Errorf("the first client of top is not one that floods:\n%s", top)
	}
	for _, line := range []string{"cluster status", "group describe billing-java-consumer", "group describe mailer-python", "topic describe clicks-java"} {
		t.Logf("barnabas %s\n%s", line, s.run(line))
	}
	t.Logf("barnabas client list\n%.1500s", s.run("client list"))
	s.picture("incidents", "/")
	s.picture("rebalances", "/group?id=billing-java-consumer")
	s.picture("clients", "/clients")

	s.hasSlowBroker = true
	stop := s.Nodes()[2].PauseRepeatedly()
	s.awaitNames(append(staged, expect(time.Minute, "/brokers", `^(Broker 3 is paused|Writes wait for broker 3)`)))
	s.must(stop())
	s.checkProgress(map[string]int64{})
	for _, line := range s.loggedIncidents() {
		if strings.Contains(line, healthy) {
			t.Errorf("a broker has accused a healthy client: %s", line)
		}
	}
}

// stageConsumers starts slow members, consumers that stop at a record, and a job that always fails.
func (s *scene) stageConsumers(l library) (staged []*trouble) {
	topic := "invoices-" + l.name
	s.must(s.CreateTopic(topic, 3, nil))
	l.send("produce", healthy+topic, topic, "-", "-")
	for _, protocol := range []string{"classic", "consumer"} {
		group := "billing-" + l.name + "-" + protocol
		l.send("consume", healthy+protocol+"-1", topic, group, protocol)
		l.send("consume", healthy+protocol+"-2", topic, group, protocol)
		l.send("slow", "pdf-"+l.name+"-"+protocol, topic, group, protocol)
		staged = append(staged, expect(4*time.Minute, "/group?id="+group, `^A group keeps rebalancing: .*pdf-%s-%s`, l.name, protocol))
	}

	topic = "orders-" + l.name
	s.must(s.CreateTopic(topic, 1, nil))
	s.run("produce " + topic + " good good bad good good")
	for role, group := range map[string]string{"retry": "parser-" + l.name, "block": "mailer-" + l.name} {
		l.send(role, group+"-1", topic, group, "classic")
		staged = append(staged, expect(7*time.Minute, "/group?id="+group, `^A consumer is stuck: group "%s".* offset 2 of %s-0.*"%[1]s-1"`, group, topic))
	}
	group := "thumbnails-" + l.name
	s.run("config set group " + group + " share.auto.offset.reset=earliest")
	l.send("work", group+"-1", topic, group, "-")
	return append(staged, expect(time.Minute, "/group?id="+group, `^A share group has given up records: group "%s".* offset 2 of %s-0`, group, topic))
}

// stageProducers starts a flood, and the five producers that cause an incident.
func (s *scene) stageProducers(l library) []*trouble {
	clicks, payments := "clicks-"+l.name, "payments-"+l.name
	s.must(s.CreateTopic(clicks, 1, nil))
	s.must(s.CreateTopic(payments, 1, nil))
	for role, client := range map[string]string{"flood": "backfill-", "password": "reports-", "oversized": "uploads-", "reconnect": "webhook-"} {
		l.send(role, client+l.name, clicks, "-", "-")
	}
	l.send("twin", "ledger-blue-"+l.name, clicks, "ledger-"+l.name, "-")
	l.send("twin", "ledger-green-"+l.name, clicks, "ledger-"+l.name, "-")

	// The reader waits behind the open transaction, and is not at fault.
	s.run("produce " + payments + " good")
	l.send("hang", "refunds-"+l.name, payments, "refunds-"+l.name, "-")
	l.send("produce", healthy+"payer", payments, "-", "-")
	l.send("consume", healthy+"payee", payments, healthy+payments, "consumer")
	return []*trouble{
		expect(2*time.Minute, "/clients?q=reports-", `^A client keeps failing: SASL_AUTHENTICATION_FAILED .*"reports-%s"`, l.name),
		expect(2*time.Minute, "/clients?q=uploads-", `^A client keeps failing: MESSAGE_TOO_LARGE .*"uploads-%s"`, l.name),
		expect(2*time.Minute, "/clients?q=webhook-"+l.name, `^A client opens a connection for each record: .*"webhook-%s"`, l.name),
		expect(2*time.Minute, "/clients?q=", `^A client keeps failing: .* on transactional id .*"ledger-(blue|green)-%s"`, l.name),
		expect(8*time.Minute, "/topics/"+payments, `^A producer leaves its transaction open: transactional id "refunds-%s"`, l.name),
	}
}

// A slow member never commits. If it gets the same partition at each join, it also holds up that partition.
var slowMemberIsStuck = regexp.MustCompile(`^A consumer is stuck: group "billing-.* Client "pdf-`)

// awaitNames reads cluster status until the longest time of the new troubles has passed. Each trouble must get its line in
// time, and no other line may appear.
func (s *scene) awaitNames(staged []*trouble) {
	isDue := func(i *trouble) bool { return time.Since(i.began) < i.within }
	wrong := map[string]bool{}
	for slices.ContainsFunc(staged, isDue) {
		time.Sleep(5 * time.Second)
		now := s.status()
		for _, line := range slices.Concat(now.Problems, now.Notices) {
			at := slices.IndexFunc(staged, func(i *trouble) bool { return i.line.MatchString(line) })
			// Rival producers are in each other's lines.
			at = max(at, slices.IndexFunc(staged, func(i *trouble) bool { return !i.named && i.line.MatchString(line) }))
			switch {
			case wrong[line]:
			case s.hasSlowBroker && strings.Contains(line, "a replica that is not in sync"): // an effect of its demotion
			case slowMemberIsStuck.MatchString(line):
			case at < 0 || strings.Contains(line, healthy):
				wrong[line] = true
				s.t.Errorf("a false alarm: %s", line)
			case !staged[at].named && isDue(staged[at]):
				staged[at].named = true
				s.t.Logf("after %v: %s", time.Since(staged[at].began).Round(time.Second), line)
				s.checkLink(staged[at].link)
			}
		}
	}
	for _, i := range staged {
		if !i.named {
			s.t.Errorf("no line matched %s within %v", i.line, i.within)
		}
	}
}

// checkLink follows the link that begins with a text, in the list of problems on the console's first page.
func (s *scene) checkLink(link string) {
	match := regexp.MustCompile(`href="(` + regexp.QuoteMeta(link) + `[^"]*)">Show[^<]*<`).FindStringSubmatch(s.page("/?applications=all"))
	if match == nil {
		s.t.Errorf("the first page has no link to %s", link)
		return
	}
	s.page(match[1])
}

func (s *scene) picture(name, path string) {
	if *pictures == "" {
		return
	}
	browser := exec.CommandContext(s.t.Context(), "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--window-size=1180,1100",
		"--user-data-dir="+s.t.TempDir(), "--screenshot="+filepath.Join(*pictures, name+".png"), s.url(path))
	if out, err := browser.CombinedOutput(); err != nil {
		s.t.Errorf("%v\n%s", err, out)
	}
}
