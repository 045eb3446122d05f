package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const repository = "../.."

func savedResults(t *testing.T) results {
	t.Helper()
	r, err := readResults(filepath.Join(repository, resultsFile))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestPagesMatchSavedResults(t *testing.T) {
	files, err := savedResults(t).render(repository)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		got, err := os.ReadFile(filepath.Join(repository, name))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%s does not match %s: go run ./tests/bench -render writes it", name, resultsFile)
		}
	}
}

func TestIncompleteRunWritesNothing(t *testing.T) {
	empty := map[string]string{resultsFile: ""}
	for _, s := range sections {
		empty[s.page] += s.beginMarker() + endMarker
	}
	complete := savedResults(t).Figures
	for _, tt := range []struct {
		name    string
		figures []*figure
		written bool
	}{
		{"complete", complete, true},
		{"a failed scenario", append(slices.Clone(complete), &figure{Broker: "barnabas", Name: "kill", Error: "the broker exited"}), false},
		{"a missing figure", slices.DeleteFunc(slices.Clone(complete), func(f *figure) bool { return f.Name == "bulk" }), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := t.TempDir()
			if err := os.MkdirAll(filepath.Join(root, filepath.Dir(performancePage)), 0o755); err != nil {
				t.Fatal(err)
			}
			for name, content := range empty {
				if err := os.WriteFile(filepath.Join(root, name), []byte(content), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			r := savedResults(t)
			r.Figures = tt.figures
			if err := r.publish(root); (err == nil) != tt.written {
				t.Errorf("publish returned %v", err)
			}
			for name, before := range empty {
				content, _ := os.ReadFile(filepath.Join(root, name))
				if written := string(content) != before; written != tt.written {
					t.Errorf("%s: written is %t", name, written)
				}
			}
		})
	}
}

func TestReadmeShowsTheWorstRowOfAllTables(t *testing.T) {
	for _, tt := range []struct {
		figure string
		ours   float64
	}{{"crash", 1e9}, {"durable-1m: rate", 1e-9}, {"bulk", 1e9}} {
		r := savedResults(t)
		r.find(string(peers.Barnabas), tt.figure).Values = []float64{tt.ours}
		if got := r.weakestRow(); got.figure != tt.figure {
			t.Errorf("the worst row is %q; want %q", got.figure, tt.figure)
		}
	}
}
