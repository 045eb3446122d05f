package nodecmd

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit"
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

func TestRetentionThatARecoveryLosesIsHeld(t *testing.T) {
	t.Parallel()
	dir, old := t.TempDir(), filepath.Join(t.TempDir(), "old")
	store := filepath.Join(dir, raftstore.DirName)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n := newWatched(t, "log.dirs="+dir)
	startWatched(t, n)
	n.command(0, "topic create ledger other -c retention.ms=3600000")
	n.command(0, "produce ledger one")
	n.command(0, "produce other one")
	n.stop()
	must(os.CopyFS(old, os.DirFS(store)))
	startWatched(t, n)
	n.command(0, "config set topic ledger retention.ms=7200000")
	n.stop()

	must(os.RemoveAll(store))
	must(os.CopyFS(store, os.DirFS(old)))
	var out strings.Builder
	if cli.Run([]string{"cluster", "recover", dir, "--execute"}, cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}) != 0 {
		t.Fatal(out.String())
	}
	for range 2 {
		n.restartWith(n.options...)
		n.awaitRetention("ledger", 2*time.Hour)
		n.awaitRetention("other", time.Hour)
	}
	held := n.advice(incident.KindHeldRetention)
	held.run("config set topic", 0)
	held.awaitEnd()
	n.command(0, "config set topic ledger retention.ms=3600000 --execute")
	n.awaitRetention("ledger", time.Hour)
}
