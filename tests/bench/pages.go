package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	performancePage = "docs/reference/performance.md"
	chartsDir       = "docs/images/performance/"

	endMarker = "<!-- End of what make bench writes. -->\n"
)

// errSkipped keeps a run that has skipped its scenarios, such as one without root, from replacing a table with an empty one.
var errSkipped = errors.New("the run has none of the table's rows")

// publication is a table of one or more pages, with the charts above it. All its figures come from one run, which replaces the run before.
// Its charts and its text between the markers are a function of its resultsFile, and a test checks that.
type publication struct {
	name      string   // the value of -publish
	pages     []string // from the root of the repository
	scenarios string   // those of its run, as for -only
	section   func(results) (string, error)
	charts    func(results) []chart
}

var (
	applicationsTable = publication{"applications", []string{performancePage}, applicationNames(), results.applicationsSection, results.applicationCharts}
	durabilityTable   = publication{"durability", []string{performancePage}, durabilityScenarioNames(), results.durabilitySection, noCharts}
	readmeTable       = publication{"readme", []string{performancePage, "README.md"}, readmeScenarios, results.readmeSection, noCharts}

	performanceTables = []publication{durabilityTable, applicationsTable}
	publications      = append(slices.Clone(performanceTables), readmeTable)
)

func noCharts(results) []chart { return nil }

func applicationNames() string {
	var names []string
	for _, a := range applications {
		names = append(names, a.name)
	}
	return strings.Join(names, ",")
}

func findPublication(name string) (publication, bool) {
	i := slices.IndexFunc(publications, func(p publication) bool { return p.name == name })
	if i < 0 {
		return publication{}, false
	}
	return publications[i], true
}

// resultsFile returns the path of the saved run, from the root of the repository.
func (p publication) resultsFile() string { return "docs/reference/performance-" + p.name + ".json" }

func (p publication) beginMarker() string {
	return "<!-- Written by make bench (-publish " + p.name + "). Do not edit. -->\n"
}

// withResults leaves out the tables that are new, and have not been measured yet.
func withResults(root string, all []publication) []publication {
	return slices.DeleteFunc(slices.Clone(all), func(p publication) bool {
		_, err := os.Stat(filepath.Join(root, p.resultsFile()))
		return errors.Is(err, os.ErrNotExist)
	})
}

// republish writes the pages from the saved results.
func republish(root string) error {
	for _, p := range withResults(root, publications) {
		r, err := readResults(filepath.Join(root, p.resultsFile()))
		if err != nil {
			return err
		}
		if err := p.publish(root, r); err != nil {
			return err
		}
	}
	return nil
}

// publish writes the results and all that is made from them. It writes nothing unless all of it can be rendered.
func (p publication) publish(root string, r results) error {
	files, err := p.render(root, r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(root, chartsDir), 0o755); err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(root, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// render returns the content of each file by its path. It reads the pages for their text outside the markers.
func (p publication) render(root string, r results) (map[string][]byte, error) {
	if err := (&table{figures: r.Figures}).failures(); err != nil {
		return nil, err
	}
	saved, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{p.resultsFile(): append(saved, '\n')}
	for _, c := range p.charts(r) {
		if files[chartsDir+c.file], err = c.svg(r); err != nil {
			return nil, fmt.Errorf("%s: %w", c.file, err)
		}
	}
	text, err := p.section(r)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.name, err)
	}
	for _, name := range p.pages {
		page, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		before, rest, _ := strings.Cut(string(page), p.beginMarker())
		_, after, ok := strings.Cut(rest, endMarker)
		if !ok {
			return nil, fmt.Errorf("%s lacks the lines %q and %q", name, p.beginMarker(), endMarker)
		}
		files[name] = []byte(before + p.beginMarker() + "\n" + r.warning() + text + "\n" + endMarker + after)
	}
	return files, nil
}

// warning returns a paragraph for a run that only tries the command, and "" for any other.
func (r results) warning() string {
	if r.MeasureSeconds >= 1 {
		return ""
	}
	return "**These figures are placeholders: the run was too short to measure anything.**\n\n"
}

// circumstances returns a list that describes one run.
func (r results) circumstances() string {
	var b strings.Builder
	fmt.Fprintf(&b, "- Date: %s\n", r.Date)
	fmt.Fprintf(&b, "- Barnabas: commit %s, built with Go %s\n", r.Commit, r.Go)
	fmt.Fprintf(&b, "- Apache Kafka: %s, on %s\n", r.Apache, r.Java)
	fmt.Fprintf(&b, "- Machine: %s\n- %s\n\n", r.machine(), r.method())
	return b.String()
}

func (r results) applicationsSection() (string, error) {
	return r.comparisonSection(r.applicationCharts(), applicationRows())
}

// comparisonSection returns the circumstances of the run, its charts, and a table that compares the two brokers.
func (r results) comparisonSection(charts []chart, rows []row) (string, error) {
	if len(rows) == 0 {
		return "", errSkipped
	}
	var b strings.Builder
	b.WriteString(r.circumstances())
	for _, c := range charts {
		fmt.Fprintf(&b, "![%s](../%s%s)\n\n", c.title, strings.TrimPrefix(chartsDir, "docs/"), c.file)
	}
	fmt.Fprintf(&b, "| | unit | Barnabas | Apache Kafka %s | ratio | better | idle, %% |\n|---|---|--:|--:|--:|---|--:|\n", r.Apache)
	for _, row := range rows {
		if row.figure == "" {
			fmt.Fprintf(&b, "| **%s** | | | | | | |\n", row.label)
			continue
		}
		c, err := r.compare(row.figure)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s |\n", row.label, row.unit, c.ours.cell(), c.apache.cell(),
			c.ratio(row.better), c.winner(row.better), idleCell(c.ours, c.apache))
	}
	return b.String(), nil
}

// cost returns the ratio of the medians, turned so that a value above 1 favors Apache Kafka. It is 0 if neither is better.
func (c comparison) cost(better direction) float64 {
	switch better {
	case lower:
		return c.ours.median() / c.apache.median()
	case higher:
		return c.apache.median() / c.ours.median()
	}
	return 0
}

// ratio returns our median divided by Apache Kafka's.
func (c comparison) ratio(better direction) string {
	if better == notComparable || c.apache.median() == 0 {
		return "–"
	}
	return number(c.ours.median() / c.apache.median())
}

// winner names the broker whose values are all better than all values of the other.
func (c comparison) winner(better direction) string {
	below := slices.Max(c.ours.Values) < slices.Min(c.apache.Values)
	above := slices.Min(c.ours.Values) > slices.Max(c.apache.Values)
	switch {
	case better == notComparable:
		return "–"
	case !below && !above:
		return "neither"
	case below == (better == lower):
		return "Barnabas"
	}
	return "Apache Kafka"
}
