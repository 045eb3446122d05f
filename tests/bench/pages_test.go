package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const repository = "../.."

func savedResults(t *testing.T, p publication) results {
	t.Helper()
	r, err := readResults(filepath.Join(repository, p.resultsFile()))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestPagesAndChartsMatchSavedResults(t *testing.T) {
	for _, p := range withResults(repository, publications) {
		files, err := p.render(repository, savedResults(t, p))
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range files {
			got, err := os.ReadFile(filepath.Join(repository, name))
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("%s does not match %s: go run ./tests/bench -render writes it", name, p.resultsFile())
			}
		}
	}
}

func TestIncompleteRunWritesNothing(t *testing.T) {
	complete := savedResults(t, applicationsTable).Figures
	for _, tt := range []struct {
		name    string
		figures []*figure
		written bool
	}{
		{"complete", complete, true},
		{"a failed scenario", append(slices.Clone(complete), &figure{Broker: "barnabas", Name: "kill", Error: "the broker exited"}), false},
		{"a missing figure", slices.DeleteFunc(slices.Clone(complete), func(f *figure) bool { return f.Name == "wide" }), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := t.TempDir()
			if err := os.MkdirAll(filepath.Join(root, filepath.Dir(performancePage)), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(root, performancePage), []byte(applicationsTable.beginMarker()+endMarker), 0o644); err != nil {
				t.Fatal(err)
			}
			r := savedResults(t, applicationsTable)
			r.Figures = tt.figures
			if err := applicationsTable.publish(root, r); (err == nil) != tt.written {
				t.Errorf("publish returned %v", err)
			}
			for _, name := range []string{performancePage, applicationsTable.resultsFile(), chartsDir + "applications.svg"} {
				content, _ := os.ReadFile(filepath.Join(root, name))
				if written := len(content) > len(applicationsTable.beginMarker()+endMarker); written != tt.written {
					t.Errorf("%s: written is %t", name, written)
				}
			}
		})
	}
}

func TestWinnerNeedsRangesThatDoNotOverlap(t *testing.T) {
	for _, tt := range []struct {
		ours, apache []float64
		better       direction
		want         string
	}{
		{[]float64{1, 2}, []float64{3, 4}, lower, "Barnabas"},
		{[]float64{1, 2}, []float64{3, 4}, higher, "Apache Kafka"},
		{[]float64{5, 6}, []float64{3, 4}, lower, "Apache Kafka"},
		{[]float64{5, 6}, []float64{3, 4}, higher, "Barnabas"},
		{[]float64{1, 3.5}, []float64{3, 4}, lower, "neither"},
		{[]float64{0}, []float64{0}, lower, "neither"},
		{[]float64{1}, []float64{3}, notComparable, "–"},
	} {
		c := comparison{ours: &figure{Values: tt.ours}, apache: &figure{Values: tt.apache}}
		if got := c.winner(tt.better); got != tt.want {
			t.Errorf("%+v: the winner is %s", tt, got)
		}
	}
}

func TestReadmeShowsTheWorstRowOfTheRun(t *testing.T) {
	for _, tt := range []struct {
		figure string
		ours   float64
	}{{"stop, idle", 1e9}, {produce16KFigure + ": rate", 1e-9}} {
		r := savedResults(t, readmeTable)
		r.find(string(peers.Barnabas), tt.figure).Values = []float64{tt.ours}
		if got := r.weakestRow(); got.figure != tt.figure {
			t.Errorf("the worst row is %q; want %q", got.figure, tt.figure)
		}
	}
}

func TestReadmeHasTheWorstRowOfThePerformancePage(t *testing.T) {
	var all results
	for _, p := range withResults(repository, performanceTables) {
		r := savedResults(t, p)
		all.Figures = append(all.Figures, r.Figures...)
	}
	readme, err := os.ReadFile(filepath.Join(repository, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	worst := all.weakestRow()
	_, label, _ := strings.Cut(worst.label, ": ") // without its heading
	if !savedResults(t, readmeTable).has(worst.figure) && !strings.Contains(string(readme), label) {
		t.Errorf("add the scenario of %q to readmeScenarios and run -publish readme, or name %q below README's table", worst.figure, label)
	}
}
