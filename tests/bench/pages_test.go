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

func savedResults(t *testing.T) results {
	t.Helper()
	r, err := readResults(repository)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestPagesAndChartsMatchSavedResults(t *testing.T) {
	files, err := render(repository, savedResults(t))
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
	complete := savedResults(t).Figures
	for _, tt := range []struct {
		name    string
		figures []*figure
		written bool
	}{
		{"complete", complete, true},
		{"a failed scenario", append(slices.Clone(complete), &figure{Broker: "barnabas", Name: "kill", Error: "the broker exited"}), false},
		{"a missing figure", slices.DeleteFunc(slices.Clone(complete), func(f *figure) bool { return f.Name == "stop, idle" }), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := t.TempDir()
			if err := os.MkdirAll(filepath.Join(root, filepath.Dir(performancePage)), 0o755); err != nil {
				t.Fatal(err)
			}
			for _, page := range []string{readmePage, performancePage} {
				if err := os.WriteFile(filepath.Join(root, page), []byte(beginMarker+endMarker), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			r := savedResults(t)
			r.Figures = tt.figures
			if err := publish(root, r); (err == nil) != tt.written {
				t.Errorf("publish returned %v", err)
			}
			for _, name := range []string{readmePage, performancePage, resultsFile, chartsDir + "memory.svg"} {
				content, _ := os.ReadFile(filepath.Join(root, name))
				if written := len(content) > len(beginMarker+endMarker); written != tt.written {
					t.Errorf("%s: written is %t", name, written)
				}
			}
		})
	}
}

func TestDistanceTableHasTheMeasuredRows(t *testing.T) {
	r := results{Apache: publishedApache.Version()}
	if text := r.distanceSection(); text != "" {
		t.Errorf("a run without distances gives %q", text)
	}
	for _, row := range distanceRows() {
		for i, kind := range []peers.Kind{peers.Barnabas, publishedApache, tunedApache} {
			r.Figures = append(r.Figures, &figure{Broker: string(kind), Name: row.figure, Values: []float64{float64(100 + i)}, IdlePercent: []float64{float64(i)}})
		}
	}
	if text := r.distanceSection(); strings.Count(text, "| 100 | 101 | 102 | 0 / 1 / 2 |\n") != len(distanceRows()) {
		t.Errorf("a whole run gives %q", text)
	}
}

// steadyRun returns a run of two rounds at the first cityRates. apacheIdle has the idle share of Apache Kafka's second round at each rate.
func steadyRun(apacheIdle ...float64) (run results) {
	for i, rate := range cityRates[:len(apacheIdle)] {
		for _, row := range steadyRows(betweenCities, rate) {
			run.Figures = append(run.Figures,
				&figure{Broker: string(peers.Barnabas), Name: row.figure, Values: []float64{1, 1}, IdlePercent: []float64{90, 90}},
				&figure{Broker: string(publishedApache), Name: row.figure, Values: []float64{2, 2}, IdlePercent: []float64{90, apacheIdle[i]}})
		}
	}
	return run
}

func TestReadmeShowsTheHighestRateWithHeadroom(t *testing.T) {
	for _, tt := range []struct {
		apacheIdle []float64
		rate       int
		marked     bool
	}{
		{[]float64{34, 60, 80}, cityRates[0], false},
		{[]float64{33, 60, 80}, cityRates[1], false},
		{[]float64{0, 10, 20, 30}, cityRates[3], true},
	} {
		text, err := savedResults(t).amended(steadyRun(tt.apacheIdle...)).readmeSection()
		_, rest, found := strings.Cut(text, steadyRows(betweenCities, tt.rate)[0].label)
		line, _, _ := strings.Cut(rest, "\n")
		if err != nil || !found || strings.Contains(line, "†") != tt.marked {
			t.Errorf("%+v: %v\n%s", tt, err, text)
		}
	}
}

func TestAmendedRowsNeverCompareTwoRuns(t *testing.T) {
	saved := savedResults(t)
	later := results{Figures: []*figure{{Broker: string(peers.Barnabas), Name: startFigure, Values: []float64{1}}}}
	if _, err := saved.amended(later).readmeSection(); err == nil {
		t.Error("a new figure of Barnabas is compared with an old one of Apache Kafka")
	}
	later.Figures = append(later.Figures, &figure{Broker: string(publishedApache), Name: startFigure, Values: []float64{2}})
	r := saved.amended(later).amended(later)
	if c, err := r.compare(startFigure); err != nil || c.cost(lower) != 0.5 || r.runMark(startFigure) == "" {
		t.Errorf("the row is not that of the later run: %v", err)
	}
	if len(r.allFigures()) != len(saved.allFigures()) {
		t.Errorf("%d of %d figures are left", len(r.allFigures()), len(saved.allFigures()))
	}
	if _, err := joinParts([]results{{Cores: 2}, {Cores: 4}}); err == nil {
		t.Error("figures of two machines are joined")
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
	}{{"stop, idle", 1e9}, {fetch16KFigure + ": rate", 1e-9}} {
		r := savedResults(t)
		r.find(string(peers.Barnabas), tt.figure).Values = []float64{tt.ours}
		if got, err := r.weakestRow(); err != nil || got.figure != tt.figure {
			t.Errorf("the worst row is %q, %v; want %q", got.figure, err, tt.figure)
		}
	}
}
