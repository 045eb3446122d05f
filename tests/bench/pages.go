package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The files that -publish writes, from the root of the repository. Of the two pages it writes only what stands between
// the markers. All files are a function of resultsFile, and a test checks that.
const (
	resultsFile     = "docs/reference/performance.json"
	performancePage = "docs/reference/performance.md"
	readmePage      = "README.md"
	chartsDir       = "docs/images/performance/"

	beginMarker = "<!-- Written by make bench. Do not edit. -->\n"
	endMarker   = "<!-- End of what make bench writes. -->\n"
)

// publish writes the results and all that is made from them. It writes nothing unless all of it can be rendered.
func publish(root string, r results) error {
	files, err := render(root, r)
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

// render returns the content of each file by its path. It reads the two pages for their text outside the markers.
func render(root string, r results) (map[string][]byte, error) {
	if err := (&table{figures: r.allFigures()}).failures(); err != nil {
		return nil, err
	}
	saved, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{resultsFile: append(saved, '\n')}
	for _, c := range r.charts() {
		if files[chartsDir+c.file], err = c.svg(r); err != nil {
			return nil, fmt.Errorf("%s: %w", c.file, err)
		}
	}
	for name, section := range map[string]func() (string, error){performancePage: r.pageSection, readmePage: r.readmeSection} {
		text, err := section()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		page, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		before, rest, _ := strings.Cut(string(page), beginMarker)
		_, after, ok := strings.Cut(rest, endMarker)
		if !ok {
			return nil, fmt.Errorf("%s lacks the lines %q and %q", name, beginMarker, endMarker)
		}
		files[name] = []byte(before + beginMarker + "\n" + r.warning() + text + "\n" + endMarker + after)
	}
	return files, nil
}

// warning returns a paragraph for a run that only tries the command, and "" for any other.
func (r results) warning() string {
	isShort := func(run results) bool { return run.MeasureSeconds < 1 }
	if !isShort(r) && !slices.ContainsFunc(r.Later, isShort) {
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

func (r results) pageSection() (string, error) {
	var b strings.Builder
	b.WriteString(r.circumstances())
	for i, run := range r.Later {
		fmt.Fprintf(&b, "The rows with %s, and their bars in the charts, are from a later run:\n\n%s", footnote(i), run.circumstances())
	}
	for _, c := range r.charts() {
		fmt.Fprintf(&b, "![%s](../%s%s)\n\n", c.title, strings.TrimPrefix(chartsDir, "docs/"), c.file)
	}
	fmt.Fprintf(&b, "| | unit | Barnabas | Apache Kafka %s | ratio | better | idle, %% |\n|---|---|--:|--:|--:|---|--:|\n", r.Apache)
	for _, row := range r.pageRows() {
		if row.figure == "" {
			fmt.Fprintf(&b, "| **%s** | | | | | | |\n", row.label)
			continue
		}
		c, err := r.compare(row.figure)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s |\n", row.label+r.runMark(row.figure), row.unit, c.ours.cell(), c.apache.cell(),
			c.ratio(row.better), c.winner(row.better), idleCell(c.ours, c.apache))
	}
	return b.String() + r.distanceSection(), nil
}

// distanceSection returns the table of the nodes at a distance, or "" if the run has skipped them. A later run may leave out a broker.
func (r results) distanceSection() string {
	rows := r.measured(distanceRows()...)
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n| three nodes at a distance, `acks=all` | unit | Barnabas | Apache Kafka %s | Apache Kafka, tuned | idle, %% |\n", r.Apache)
	b.WriteString("|---|---|--:|--:|--:|--:|\n")
	for _, row := range rows {
		c, _ := r.compare(row.figure)
		tuned := r.find("apache-"+r.Apache+tunedSuffix, row.figure)
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", row.label+r.runMark(row.figure), row.unit, c.ours.cell(), c.apache.cell(), tuned.cell(),
			idleCell(c.ours, c.apache, tuned))
	}
	b.WriteString("\nThe tuned Apache Kafka has these settings:\n\n")
	for _, key := range slices.Sorted(maps.Keys(tunedSettings)) {
		fmt.Fprintf(&b, "- `%s=%s`\n", key, tunedSettings[key])
	}
	return b.String()
}

// readmeSection returns the table of README.md. Its last row is the one of the whole run that favors Apache Kafka most.
func (r results) readmeSection() (string, error) {
	var b strings.Builder
	rounds := fmt.Sprintf("median (range) of %d rounds", r.Rounds)
	if r.Rounds == 1 {
		rounds = "one round"
	}
	fmt.Fprintf(&b, "| %s, on %d cores shared with the clients | Barnabas | Apache Kafka %s |\n|---|--:|--:|\n", rounds, r.Cores, r.Apache)
	weakest, err := r.weakestRow()
	if err != nil {
		return "", err
	}
	latencyRows, hasBusyRow := append(r.farLatencyRows(), endToEndRow), false
	for _, row := range append(r.readmeRows(), row{label: "The worst row for Barnabas in the whole run"}, weakest) {
		if row.figure == "" {
			fmt.Fprintf(&b, "| **%s** | | |\n", row.label)
			continue
		}
		c, err := r.compareWithBest(row)
		if err != nil {
			return "", err
		}
		marks := r.runMark(row.figure)
		if slices.Contains(latencyRows, row) && !c.hasHeadroom() {
			marks += " †"
			hasBusyRow = true
		}
		fmt.Fprintf(&b, "| %s, %s%s | %s | %s |\n", row.label, row.unit, marks, c.ours.cell(), c.apache.cell())
	}
	for i, run := range r.Later {
		fmt.Fprintf(&b, "\n%s From a later run of both brokers, on %d cores of %s.\n", footnote(i), run.Cores, run.Processor)
	}
	if hasBusyRow {
		b.WriteString("\n† Less than a third of the machine was idle in a round, or its load was not recorded. The row may show the wait for a core.\n")
	}
	return b.String(), nil
}

// weakestRow returns the row of performancePage in which Barnabas leads least, or is behind most. Its label includes
// the heading above it.
func (r results) weakestRow() (row, error) {
	rows := append(r.pageRows(), row{label: "Three brokers"})
	for _, row := range distanceRows() {
		if _, err := r.compare(row.figure); err == nil {
			rows = append(rows, row)
		}
	}
	var weakest row
	heading, highestCost := "", 0.0
	for _, row := range rows {
		if row.figure == "" {
			heading = row.label
			continue
		}
		c, err := r.compareWithBest(row)
		if err != nil {
			return weakest, err
		}
		if cost := c.cost(row.better); cost > highestCost { // never true for NaN, as when both values are zero
			weakest, highestCost = row, cost
			weakest.label = heading + ": " + row.label
		}
	}
	return weakest, nil
}

// compareWithBest compares with Apache Kafka's defaults, or with its tuned settings if these did better in the row.
func (r results) compareWithBest(row row) (comparison, error) {
	c, err := r.compare(row.figure)
	if err != nil {
		return c, err
	}
	tuned := comparison{ours: c.ours, apache: r.find("apache-"+r.Apache+tunedSuffix, row.figure)}
	if tuned.apache != nil && tuned.cost(row.better) > c.cost(row.better) {
		return tuned, nil
	}
	return c, nil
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
