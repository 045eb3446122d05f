package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// The files of -publish, from the root of the repository. The text between the markers of the pages is a function of resultsFile, and
// a test checks that.
const (
	performancePage = "docs/reference/performance.md"
	resultsFile     = "docs/reference/performance.json"

	endMarker = "<!-- End of what make bench writes. -->\n"
)

// section is a part of a page that -publish writes. All sections come from one run, which replaces the run before.
type section struct {
	page, name string
	text       func(results) (string, error)
}

var sections = []section{
	{"README.md", "headlines", results.readmeSection},
	{performancePage, "overview", results.overviewSection},
	{performancePage, "durability", results.durabilitySection},
	{performancePage, "applications", results.applicationsSection},
	{performancePage, "circumstances", results.circumstances},
}

func (s section) beginMarker() string {
	return "<!-- Written by make bench (" + s.name + "). Do not edit. -->\n"
}

// publishedScenarios returns the scenarios of the sections, as for -only.
func publishedScenarios() string {
	names := []string{overviewScenarios}
	for _, s := range durabilityScenarios {
		names = append(names, s.name)
	}
	return strings.Join(append(names, sizingApplications...), ",")
}

// republish writes the pages from the saved results.
func republish(root string) error {
	r, err := readResults(filepath.Join(root, resultsFile))
	if err != nil {
		return err
	}
	return r.publish(root)
}

// publish writes the results and the pages. It writes nothing unless all of it can be rendered.
func (r results) publish(root string) error {
	files, err := r.render(root)
	if err != nil {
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
func (r results) render(root string) (map[string][]byte, error) {
	if err := (&table{figures: r.Figures}).failures(); err != nil {
		return nil, err
	}
	saved, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{resultsFile: append(saved, '\n')}
	for _, s := range sections {
		text, err := s.text(r)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
		if files[s.page] == nil {
			if files[s.page], err = os.ReadFile(filepath.Join(root, s.page)); err != nil {
				return nil, err
			}
		}
		before, rest, _ := strings.Cut(string(files[s.page]), s.beginMarker())
		_, after, ok := strings.Cut(rest, endMarker)
		if !ok {
			return nil, fmt.Errorf("%s lacks the lines %q and %q", s.page, s.beginMarker(), endMarker)
		}
		files[s.page] = []byte(before + s.beginMarker() + "\n" + r.warning() + text + "\n" + endMarker + after)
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

// circumstances returns a list that describes the run.
func (r results) circumstances() (string, error) {
	var b strings.Builder
	fmt.Fprintf(&b, "- Date: %s\n", r.Date)
	fmt.Fprintf(&b, "- Barnabas: commit %s, built with Go %s\n", r.Commit, r.Go)
	fmt.Fprintf(&b, "- Apache Kafka: %s, on %s\n", r.Apache, r.Java)
	fmt.Fprintf(&b, "- Machine: %s\n- %s\n", r.machine(), r.method())
	return b.String(), nil
}

// applicationsSection returns a table of the CPU time that a record takes.
func (r results) applicationsSection() (string, error) {
	var b strings.Builder
	fmt.Fprintf(&b, "| CPU time for a record, µs | Barnabas | Apache Kafka %s | ratio |\n|---|--:|--:|--:|\n", r.Apache)
	for _, row := range applicationRows() {
		c, err := r.compare(row.figure)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", row.label, c.ours.cell(), c.apache.cell(), c.ratio(row.better))
	}
	return b.String(), nil
}
