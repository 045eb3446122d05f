package nodecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

func (n *watched) awaitRetention(topic string, want time.Duration) {
	n.t.Helper()
	testkit.Eventually(n.t, "the retention "+want.String(), func() bool { return n.logOf(topic).Config().RetentionAge == want })
}

func (n *watched) restartWith(options ...string) {
	n.t.Helper()
	n.stop()
	n.options = options
	startWatched(n.t, n)
}

func TestMissingRetentionIsHeld(t *testing.T) {
	t.Parallel()
	const year, week = 8760 * time.Hour, 168 * time.Hour
	n := newWatched(t)
	plain := slices.Clip(n.options)
	long := append(plain, "log.retention.hours=8760")
	n.restartWith(long...)
	n.command(0, "topic create ledger")
	n.command(0, "produce ledger one")
	for range 2 { // the second start has only the held value to remember
		n.restartWith(plain...)
		n.awaitRetention("ledger", year)
	}
	held := n.advice(incident.KindHeldRetention)
	held.run("config set cluster", 0)
	held.awaitEnd()
	n.command(0, "config delete cluster log.retention.ms --execute")

	// A value that is written counts, even if it is the default.
	n.restartWith(append(plain, "log.retention.hours=168")...)
	n.awaitRetention("ledger", week)
	n.restartWith(plain...)
	n.awaitRetention("ledger", week)
}

func TestRetentionIsHeldIfThatOfTheLastRunIsLost(t *testing.T) {
	t.Parallel()
	for name, written := range map[string][]string{"default": nil, "synonym": {"log.retention.hours=1"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := files{t, t.TempDir()}
			n := newWatched(t, "log.dirs="+f.path("a"))
			plain := slices.Concat(n.options, written)
			n.restartWith(append(slices.Clip(plain), "log.retention.ms=31536000000")...)
			n.command(0, "topic create ledger")
			n.command(0, "produce ledger one")
			n.stop()
			f.write("a/.barnabas-protection", "")
			f.write("a/.barnabas-protection-copy", "{")
			for range 2 { // the second start finds intact files
				n.restartWith(plain...)
				if age := n.logOf("ledger").Config().RetentionAge; age >= 0 {
					t.Fatalf("records are deleted after %v", age)
				}
			}
			held := n.advice(incident.KindHeldRetention)
			held.run("config set cluster", 0)
			held.awaitEnd()
		})
	}
}

func TestRetentionThatARecoveryLosesIsHeld(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := newWatched(t, "log.dirs="+dir)
	startWatched(t, n)
	n.command(0, "topic create ledger other -c retention.ms=3600000")
	n.command(0, "produce ledger one")
	n.command(0, "produce other one")
	n.loseChanges(dir, "config set topic ledger retention.ms=7200000")
	for range 2 {
		n.restartWith(n.options...)
		n.awaitRetention("ledger", 2*time.Hour+time.Millisecond)
		n.awaitRetention("other", time.Hour)
	}
	held := n.advice(incident.KindHeldRetention)
	held.run("config set topic", 0)
	held.awaitEnd()
	n.command(0, "config set topic ledger retention.ms=3600000 --execute")
	n.awaitRetention("ledger", time.Hour)
}

func TestRetentionOfABrokerThatARecoveryLosesIsHeld(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := newWatched(t, "log.dirs="+dir)
	startWatched(t, n)
	n.command(0, "topic create ledger")
	n.command(0, "produce ledger one")
	n.loseChanges(dir, fmt.Sprintf("config set broker %d log.retention.ms=2592000000", n.server.NodeID()))
	startWatched(t, n)
	n.awaitRetention("ledger", 720*time.Hour+time.Millisecond)
	held := n.advice(incident.KindHeldRetention)
	held.run("config set broker", 0)
	held.awaitEnd()
	n.awaitRetention("ledger", 720*time.Hour)
}

// storedLogConfig returns the settings that a broker without a hold would give to the topic's logs.
func (n *watched) storedLogConfig(topic string) *log.Config {
	return n.server.Broker().Config().Topic(n.server.Store().Image().Config(metadata.TopicResource, topic))
}

// loseChanges starts the node, lets it make the changes, and stops it. It then recovers the quorum from a copy that lacks them.
func (n *watched) loseChanges(dir string, changes ...string) {
	n.t.Helper()
	store, old := filepath.Join(dir, raftstore.DirName), filepath.Join(n.t.TempDir(), "old")
	n.stop()
	if err := os.CopyFS(old, os.DirFS(store)); err != nil {
		n.t.Fatal(err)
	}
	startWatched(n.t, n)
	for _, change := range changes {
		n.command(0, change)
	}
	n.stop()
	if err := errors.Join(os.RemoveAll(store), os.CopyFS(store, os.DirFS(old))); err != nil {
		n.t.Fatal(err)
	}
	var out strings.Builder
	if cli.Run([]string{"cluster", "recover", dir, "--execute"}, cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}) != 0 {
		n.t.Fatal(out.String())
	}
}

func TestRetentionIsHeldWithItsLostPolicy(t *testing.T) {
	t.Parallel()
	const month = 720 * time.Hour
	dir := t.TempDir()
	n := newWatched(t, "log.dirs="+dir)
	startWatched(t, n)
	n.command(0, "topic create todelete -c cleanup.policy=compact")
	n.command(0, "topic create tocompact")
	n.command(0, "produce todelete one --key k")
	n.command(0, "produce tocompact one --key k")
	n.loseChanges(dir, "config set topic todelete cleanup.policy=delete retention.ms=2592000000 --execute",
		"config set topic tocompact cleanup.policy=compact min.compaction.lag.ms=2592000000 delete.retention.ms=2592000000 --execute")
	startWatched(t, n)
	if c := n.logOf("todelete").Config(); c.Compact || c.RetentionAge < month {
		t.Errorf("todelete has compaction %v and the retention %v", c.Compact, c.RetentionAge)
	}
	if c := n.logOf("tocompact").Config(); c.Delete || c.MinCompactLag < month || c.DeleteRetention < month {
		t.Errorf("tocompact has deletion %v, the lag %v, and tombstones for %v", c.Delete, c.MinCompactLag, c.DeleteRetention)
	}
	testkit.Eventually(t, "the holds in the metadata", func() bool {
		a, b := n.storedLogConfig("todelete"), n.storedLogConfig("tocompact")
		return !a.Compact && a.RetentionAge >= month && !b.Delete && b.MinCompactLag >= month && b.DeleteRetention >= month
	}, testkit.Within(10*time.Second))
}

func TestHoldOutlastsAMissingLineAndReachesOtherBrokers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := newWatched(t, "log.dirs="+dir)
	plain := slices.Clip(n.options)
	n.restartWith(append(plain, "log.retention.hours=24")...)
	n.command(0, "topic create own inherited")
	n.command(0, "produce own one")
	n.command(0, "produce inherited one")
	n.loseChanges(dir, "config set topic own retention.ms=-1", "config set cluster log.retention.ms=2592000000")
	keepsBoth := func(own, inherited *log.Config) bool {
		return (own.RetentionAge < 0 || own.RetentionAge == log.Forever) && inherited.RetentionAge >= 720*time.Hour
	}
	startWatched(t, n)
	n.restartWith(plain...)
	if !keepsBoth(n.logOf("own").Config(), n.logOf("inherited").Config()) {
		t.Error("a missing line of the file has ended the holds")
	}
	testkit.Eventually(t, "the holds in the metadata", func() bool { return keepsBoth(n.storedLogConfig("own"), n.storedLogConfig("inherited")) },
		testkit.Within(10*time.Second))
	n.advice(incident.KindHeldRetention).run("config set cluster", 0)
	n.awaitRetention("inherited", 720*time.Hour)
	held := n.advice(incident.KindHeldRetention)
	n.command(0, "config set topic own retention.ms=-1 --execute")
	held.awaitEnd()
}

func TestOverriddenSynonymIsNoNewValue(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	plain := slices.Clip(n.options)
	n.restartWith(append(plain, "log.retention.hours=1", "log.retention.ms=7200000")...)
	n.command(0, "topic create ledger")
	for range 2 {
		n.restartWith(append(plain, "log.retention.hours=1")...)
		if got := n.storedLogConfig("ledger").RetentionAge; got != 2*time.Hour {
			t.Fatalf("the retention is %v", got)
		}
	}
	n.advice(incident.KindHeldRetention)
	n.restartWith(append(plain, "log.retention.hours=1", "log.retention.minutes=30")...)
	n.awaitRetention("ledger", 30*time.Minute)
	n.restartWith(plain...) // the default keeps more than the last run
	n.awaitRetention("ledger", 168*time.Hour)
}

func TestFirstStartJudgesTheLastRunByItsRecords(t *testing.T) {
	t.Parallel()
	const week = 168 * time.Hour
	for name, c := range map[string]struct {
		settings   string
		stoppedFor time.Duration
		isHeld     bool
	}{
		"the last run kept old records":  {isHeld: true},
		"the records aged after it":      {stoppedFor: week},
		"the topic has its own settings": {settings: " -c retention.ms=-1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			n := newWatched(t, "log.dirs="+dir)
			plain := slices.Clip(n.options)
			n.restartWith(append(plain, "log.retention.hours=8760")...)
			n.command(0, "topic create ledger"+c.settings)
			n.produceOld("ledger")
			n.stop()
			err := errors.Join(os.Remove(filepath.Join(dir, ".barnabas-protection")), os.Remove(filepath.Join(dir, ".barnabas-protection-copy")))
			paths, _ := filepath.Glob(filepath.Join(dir, "*"))
			for _, path := range paths {
				err = errors.Join(err, os.Chtimes(path, time.Time{}, time.Now().Add(-c.stoppedFor)))
			}
			if err != nil {
				t.Fatal(err)
			}
			for range 2 {
				n.restartWith(plain...)
				if got := n.server.Broker().Config().Topic(nil).RetentionAge; (got != week) != c.isHeld {
					t.Fatalf("the default retention is %v", got)
				}
			}
			if c.isHeld {
				n.advice(incident.KindHeldRetention)
				n.restartWith(append(plain, "log.retention.hours=168")...)
				n.awaitRetention("ledger", week)
			}
		})
	}
}
