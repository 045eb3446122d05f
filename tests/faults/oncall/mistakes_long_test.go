//go:build long

package oncall

import (
	"encoding/json"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var patience = flag.Duration("patience", 25*time.Minute, "how long TestMistakesAreNamedWithAdviceThatWorks waits at most")

// mistake is a common failure of an application. Its commands are separated by semicolons. One that begins with "barnabas" runs that
// program, and the others go to the process of librdkafka.
type mistake struct {
	name, stage string
	row         string // matches the application's row in cluster status, with its next step; empty if the cluster cannot see the mistake
	fix         string // what that step says; "suggested" runs its command

	notice  incident.Incident // zero until the row has appeared
	fixedAt time.Time
	isOver  bool
}

func listMistakes() []*mistake {
	return []*mistake{
		{name: "a shared group.instance.id",
			stage: "barnabas topic create stock; revive stock-a stock stock classic group.instance.id=one; revive stock-b stock stock classic group.instance.id=one",
			row:   `^group stock .*group\.instance\.id`,
			fix:   "stop stock-b; revive stock-c stock stock classic group.instance.id=two"},
		{name: "a shared transactional.id",
			stage: "barnabas topic create ledger; twin ledger-1 ledger ledger -; twin ledger-2 ledger ledger -",
			row:   `^client ledger .*transactional\.id`,
			fix:   "stop ledger-2; twin ledger-3 ledger ledger-3 -"},
		{name: "too large a record",
			stage: "barnabas topic create uploads; oversized uploads-1 uploads - -",
			row:   `^client uploads .*max\.message\.bytes`,
			fix:   "barnabas config set topic uploads max.message.bytes=2000000"},
		{name: "no key for a compacted topic",
			stage: "barnabas topic create profiles --config cleanup.policy=compact; produce profiles-1 profiles - -",
			row:   `^client profiles .*\n.*key`,
			fix:   "stop profiles-1; spread profiles-2 profiles - -"},
		{name: "mixed assignors",
			stage: "barnabas topic create mail; consume mail-1 mail mail classic partition.assignment.strategy=range; " +
				"consume mail-2 mail mail classic partition.assignment.strategy=roundrobin",
			row: `^group mail .*partition\.assignment\.strategy`,
			fix: "stop mail-1; stop mail-2; consume mail-3 mail mail classic; consume mail-4 mail mail classic"},
		{name: "a wrong SCRAM mechanism",
			stage: "barnabas topic create reports; produce reports-1 reports - - sasl.mechanism=SCRAM-SHA-512",
			row:   `^client reports .*SCRAM-SHA-`,
			fix:   "stop reports-1; produce reports-2 reports - -"},
		{name: "a batch takes longer than the poll interval",
			stage: "barnabas topic create invoices; barnabas produce invoices" + strings.Repeat(" x", 200) + "; slow invoicing-1 invoices invoicing classic",
			row:   `^group invoicing .*max\.poll\.interval\.ms`,
			fix:   "stop invoicing-1; slow invoicing-2 invoices invoicing classic max.poll.interval.ms=60000"},
		{name: "retention overtakes a slow consumer",
			stage: "barnabas topic create clicks --partitions 1 --config retention.ms=60000 --config segment.ms=10000; " +
				"hot tracker-1 clicks - -; crawl counter-1 clicks counter classic",
			row: `^group counter .*retention\.ms`,
			fix: "barnabas config set topic clicks retention.ms=86400000"},
		{name: "timestamps in seconds",
			stage: "barnabas topic create readings --partitions 1; seconds meter-1 readings - -; minutely billing-1 readings billing classic",
			row:   `^group billing has skipped .*timestamps`,
			fix:   "suggested"},
		{name: "a hot key",
			stage: "barnabas topic create scores --partitions 3; hot game-1 scores - -; " +
				"crawl ranking-1 scores ranking classic; crawl ranking-2 scores ranking classic; crawl ranking-3 scores ranking classic",
			row: `^group ranking falls .* scores-\d.*keys`,
			fix: "stop game-1; spread game-2 scores - -"},
		{name: "two services share a group",
			stage: "barnabas topic create orders --partitions 2; produce checkout-1 orders - -; consume packing-1 orders app classic; " +
				"consume receipts-1 orders app classic"},
		{name: "a misspelled topic is created automatically", stage: "produce cart-1 oders - -"},
	}
}

// All mistakes are made at the same time. As soon as one has its row, the test does what the row says, and waits for the trouble to end.
func TestMistakesAreNamedWithAdviceThatWorks(t *testing.T) {
	s := startBrokers(t, func(n *cluster.Node, o *peers.BrokerOptions) error {
		o.Config["log.retention.check.interval.ms"] = "10000"
		return configure(n, o)
	})
	s.startPython()
	all, began := listMistakes(), time.Now()
	for _, m := range all {
		s.do(m.stage)
	}
	isOpen := func(m *mistake) bool { return m.row != "" && !m.isOver }
	var applications []incident.Application
	for slices.ContainsFunc(all, isOpen) && time.Since(began) < *patience {
		time.Sleep(10 * time.Second)
		var now struct{ Incidents []incident.Incident }
		s.must(json.Unmarshal([]byte(s.run("cluster status -o json")), &now))
		applications, _ = incident.ByApplication(now.Incidents)
		for _, m := range all {
			switch {
			case !isOpen(m):
			case m.fixedAt.IsZero():
				s.fixIfNamed(m, applications, began)
			case m.hasEnded(now.Incidents):
				m.isOver = true
				t.Logf("%s: over %v after the fix", m.name, time.Since(m.fixedAt).Round(time.Second))
			}
		}
	}
	t.Log(s.run("cluster status"))
	for _, m := range all {
		switch {
		case m.row == "":
			t.Logf("%s: no rule names it", m.name)
		case m.fixedAt.IsZero():
			t.Errorf("%s: no row matches %s", m.name, m.row)
		case !m.isOver:
			t.Errorf("%s: the trouble has not ended after the fix", m.name)
		}
	}
}

func (s *scene) do(commands string) {
	for command := range strings.SplitSeq(commands, "; ") {
		if line, isOurs := strings.CutPrefix(command, "barnabas "); isOurs {
			s.run(line)
		} else {
			s.libraries[0].send(command)
		}
	}
}

func (s *scene) fixIfNamed(m *mistake, applications []incident.Application, began time.Time) {
	for _, a := range applications {
		step, _ := a.Notices[0].NextStep()
		row := fmt.Sprintf("%s %s\n%s", a.Subject.Text(), a.Summary(), step)
		if !regexp.MustCompile("(?s)" + m.row).MatchString(row) {
			continue
		}
		s.t.Logf("%s: after %v: %s", m.name, time.Since(began).Round(time.Second), row)
		m.notice, m.fixedAt = a.Notices[0], time.Now()
		if m.fix == "suggested" {
			m.fix = incident.SplitAtCode(step)[1].Text
		}
		s.do(m.fix)
		return
	}
}

// hasEnded reports whether the application has no more notice. That of a loss stays for an hour, so it must only be two minutes old.
func (m *mistake) hasEnded(open []incident.Incident) bool {
	const quiet = 2 * time.Minute
	return !slices.ContainsFunc(open, func(i incident.Incident) bool {
		isOldLoss := i.Kind == incident.KindSkipped && min(time.Since(i.LastSeen), time.Since(m.fixedAt)) > quiet
		isOfInterest := i.Kind == m.notice.Kind || i.Row().Severity != incident.Info
		return i.Subject.Application() == m.notice.Subject.Application() && isOfInterest && !isOldLoss
	})
}
