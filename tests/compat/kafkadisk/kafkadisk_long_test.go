//go:build long

package kafkadisk

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

var seed = flag.Int64("seed", 1, "seed of the moments of the kills")

// TestDataDirectories fills a broker with all that leaves traces on disk (every codec, idempotent
// producers, compaction, tombstones, deleted records, committed offsets, topic configs,
// kill -9 under load), stops it, and then
//
//	ours/dump     reads every file with Apache 3.9's DumpLogSegments, and its checks
//	ours/out      opens our directory in Apache 3.9.2 and compares
//	in            opens an Apache 3.9.2 KRaft directory in Barnabas and compares
//	ours/restart  opens our directory in Barnabas again and compares
//	decode        has Apache 4.4.0 decode what the coordinators of groups, share groups and transactions have written
//	open          kills Apache's brokers with transactions open, and has Barnabas go on with them
//	quorum        opens the directories of three Apache nodes, of each version, in three of ours and compares
//
// What is compared: topics, their ids and configs, every record with its offset, key,
// value, headers and timestamp, the log start offsets, the producers' states, and the
// committed offsets of groups.
//
//	go test -tags peers,long -v ./tests/compat/kafkadisk -run TestDataDirectories/ours/dump
func TestDataDirectories(t *testing.T) {
	testkit.DrawSeed(t, "seed")
	cache := peers.CacheFor(t)
	r := &runner{cache: cache, dir: workdir.New(t)}
	t.Run("ours", r.ours)
	t.Run("in", r.intoBarnabas)
	t.Run("decode", func(t *testing.T) { must(t, r.decode(t)) })
	for _, kind := range []peers.Kind{peers.Apache39, peers.Apache43, peers.Apache44} {
		t.Run("open/"+string(kind), func(t *testing.T) { must(t, r.openTransactions(t.Context(), kind)) })
		t.Run("quorum/"+string(kind), func(t *testing.T) { must(t, r.clusterIntoBarnabas(t.Context(), kind)) })
	}
}

// runner holds what the subtests share.
type runner struct {
	cache *peers.Cache
	dir   string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ours fills a Barnabas broker once, and opens copies of its directory.
func (r *runner) ours(t *testing.T) {
	from := filepath.Join(r.dir, "ours")
	before := r.fill(t, peers.Barnabas, from)
	t.Run("dump", func(t *testing.T) { must(t, r.dump(t, filepath.Join(from, "data"), before)) })
	t.Run("restart", func(t *testing.T) {
		must(t, r.reopen(t.Context(), peers.Barnabas, from, filepath.Join(r.dir, "again"), before))
	})
	t.Run("out", func(t *testing.T) { must(t, r.intoApache(t.Context(), from, before)) })
}

// fill starts a broker, loads it, stops it cleanly, and returns what it held.
func (r *runner) fill(t *testing.T, kind peers.Kind, dir string) *state {
	b, err := r.cache.StartBroker(kind, peers.BrokerOptions{Dir: dir, Config: brokerConfig})
	must(t, err)
	defer func() { b.Close() }() // load restarts the process
	must(t, load(t.Context(), b, *seed))
	if err := compact(t.Context(), b.Addr); err != nil {
		t.Errorf("compact: %v", err)
	}
	s, err := capture(t.Context(), b.Addr)
	must(t, err)
	must(t, b.Stop(waitTimeout))
	return s
}

// reopen copies the data of a stopped broker, starts one on it, and compares.
func (r *runner) reopen(ctx context.Context, kind peers.Kind, from, to string, before *state) error {
	if err := copyData(from, to); err != nil {
		return err
	}
	b, err := r.cache.StartBroker(kind, peers.BrokerOptions{Dir: to, Config: stillConfig(), Import: true})
	if err != nil {
		return err
	}
	defer b.Close()
	after, err := capture(ctx, b.Addr)
	if err != nil {
		return fmt.Errorf("read %s: %w", kind, err)
	}
	return before.compare(after)
}

func (r *runner) intoBarnabas(t *testing.T) {
	from := filepath.Join(r.dir, "apache")
	before := r.fill(t, peers.Apache39, from)
	must(t, r.reopen(t.Context(), peers.Barnabas, from, filepath.Join(r.dir, "into-barnabas"), before))
}

func copyData(from, to string) error {
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	return os.CopyFS(filepath.Join(to, "data"), os.DirFS(filepath.Join(from, "data")))
}
