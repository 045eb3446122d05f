package mempool

import (
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table in docs/reference/memory.md")

func TestPartsAddUpToTheMemoryLimit(t *testing.T) {
	var sum int64
	for p, row := range table {
		if row.perMille <= 0 {
			t.Errorf("pool %d has no part", p)
		}
		sum += row.perMille
	}
	if sum != 1000 {
		t.Errorf("the parts add up to %d of 1000", sum)
	}
}

func TestHighestSettingDoesNotOverflow(t *testing.T) {
	for p := range poolCount {
		if bytes := p.InProportion(Metadata, math.MaxInt64); bytes < 1<<40 {
			t.Errorf("%s: %d bytes", table[p].content, bytes)
		}
	}
}

func TestMemoryDocumentIsCurrent(t *testing.T) {
	const path = "../../../docs/reference/memory.md"
	var rows strings.Builder
	rows.WriteString("| pool | part | MiB in 1 GiB | MiB at most | when it is full |\n|---|--:|--:|--:|---|\n")
	for p, row := range table {
		most := "–"
		if row.maxMiB > 0 {
			most = fmt.Sprint(row.maxMiB)
		}
		inContainer := float64(Pool(p).BytesIn(1<<30/10*9)) / (1 << 20)
		fmt.Fprintf(&rows, "| %s | %g%% | %.0f | %s | %s |\n", row.content, float64(row.perMille)/10, inContainer, most, row.whenFull)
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
