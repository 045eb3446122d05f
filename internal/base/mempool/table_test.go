package mempool

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table in docs/reference/memory.md")

// openAll returns the accounts of a node that uses every feature.
func openAll(b *Budget) (all []*Account) {
	users := map[Pool]int{Buffers: 2, Nodes: 4, Responses: 2, Objects: 2, Tasks: 6, Caches: 4}
	for p := range poolCount {
		for len(b.Accounts(p)) < max(1, users[p]) {
			b.Open(p)
		}
		all = append(all, b.Accounts(p)...)
	}
	return all
}

func TestPoolsFitTheMemoryInAnyOrder(t *testing.T) {
	for seed := range uint64(200) {
		b := New(32 << 20 << (seed % 12))
		all := openAll(b)
		free := b.all.taken.Load()
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, a := range all {
			a.Add(a.Limit())
		}
		var sum int64
		for _, a := range all {
			if a.class == work || a.class == cache { // only these give memory back
				a.Set(min(a.Held(), a.Limit()))
			}
			sum += a.Held()
		}
		if sum > b.all.sizeBytes || sum < b.all.sizeBytes/10*9 && b.limitBytes <= 4<<30 {
			t.Errorf("seed %d: the pools hold %d of %d bytes", seed, sum, b.all.sizeBytes)
		}
		for _, a := range all {
			a.Add(-a.Held())
		}
		if taken := b.all.taken.Load(); taken != free {
			t.Errorf("seed %d: %d bytes are taken at the end, and %d at the start", seed, taken, free)
		}
	}
}

func TestLoadChangesNoLastingLimitAndNoReserve(t *testing.T) {
	b := New(1 << 30)
	nodes := b.Open(Nodes)
	b.Open(Incoming).Add(1 << 30)
	for p := range singleCount {
		if a := b.Account(p); a.Limit() != a.Max() {
			t.Errorf("%s: %d of %d bytes", p, a.Limit(), a.Max())
		}
	}
	if nodes.Limit() == 0 || nodes.Limit() != nodes.Reserve() {
		t.Errorf("nodes get %d bytes", nodes.Limit())
	}
}

func TestCacheShrinksBeforeWorkWaits(t *testing.T) {
	b := New(1 << 30)
	cached, incoming := b.Open(Caches), b.Open(Incoming)
	b.Account(Groups).Add(500 << 20)
	cached.Add(cached.Limit())
	incoming.Add(incoming.Limit() - 1<<20)
	if cached.Limit() >= cached.Held() {
		t.Errorf("the cache holds %d of %d bytes", cached.Held(), cached.Limit())
	}
}

// The advice of the incident names the factor.
func TestLargestBatch(t *testing.T) {
	for container := int64(32 << 20); container <= 2<<30; container *= 2 {
		if most := New(container / 10 * 9).MaxBatchBytes(); most < container/13 || (container == 1<<30 && most < 100<<20) {
			t.Errorf("%d bytes in %d MiB", most, container>>20)
		}
	}
}

func TestHighestSettingDoesNotOverflow(t *testing.T) {
	for p := range poolCount {
		if bytes := p.InProportion(Metadata, math.MaxInt64); table[p].most > 0 && bytes < 1<<40 {
			t.Errorf("%s: %d bytes", table[p].content, bytes)
		}
	}
}

func TestMemoryDocumentIsCurrent(t *testing.T) {
	const path = "../../../docs/reference/memory.md"
	var rows strings.Builder
	rows.WriteString("| pool | kind | reserve, MiB | at most, MiB | when it is full |\n|---|---|--:|--:|---|\n")
	for p, row := range table {
		b := New(1 << 30 / 10 * 9)
		if Pool(p) >= singleCount {
			b.Open(Pool(p))
		}
		a, kind := b.Accounts(Pool(p))[0], [...]string{fixed: "fixed", lasting: "lasting", work: "work", cache: "cache"}[row.class]
		fmt.Fprintf(&rows, "| %s | %s | %.0f | %.0f | %s |\n", row.content, kind, float64(a.Reserve())/(1<<20), float64(a.Max())/(1<<20), row.whenFull)
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	written := regexp.MustCompile(`(?m)^\| pool \|.*\n(\|.*\n)+`)
	if *update {
		page = written.ReplaceAllLiteral(page, []byte(rows.String()))
		if err := os.WriteFile(path, page, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if string(written.Find(page)) != rows.String() {
		t.Errorf("%s is out of date: run this test with -update", path)
	}
}
