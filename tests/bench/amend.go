package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// republish writes the pages from the saved results, amended with the files of -save that paths lists, parted by commas.
func republish(root, paths string) error {
	r, err := readResults(root)
	if err != nil {
		return err
	}
	if paths == "" {
		return publish(root, r)
	}
	var parts []results
	for path := range strings.SplitSeq(paths, ",") {
		part, err := readResultsFile(path)
		if err != nil {
			return err
		}
		parts = append(parts, part)
	}
	later, err := joinParts(parts)
	if err != nil {
		return err
	}
	return publish(root, r.amended(later))
}

// joinParts makes one run of several commands on one machine.
func joinParts(parts []results) (results, error) {
	run := parts[0]
	run.Figures = nil
	var commits []string
	for _, part := range parts {
		if part.machine() != run.machine() || part.method() != run.method() {
			return run, errors.New("the files differ in the machine, or in -rounds, -warm, -measure or -reuse-apache")
		}
		for _, f := range publishedFigures(part.Figures) {
			if run.find(f.Broker, f.Name) != nil {
				return run, fmt.Errorf("two files have the figure %q of %s", f.Name, f.Broker)
			}
			run.Figures = append(run.Figures, f)
			if f.Broker == string(peers.Barnabas) && !slices.Contains(commits, part.Commit) {
				commits = append(commits, part.Commit)
			}
		}
	}
	run.Commit = strings.Join(commits, " and ")
	return run, nil
}

// publishedFigures leaves out the figures of another build.
func publishedFigures(figures []*figure) []*figure {
	return slices.DeleteFunc(slices.Clone(figures), func(f *figure) bool { return f.Broker == string(otherBarnabas) })
}

// amended returns the results with a later run. Its figures replace those of the same name for all brokers, so no row compares two runs.
func (r results) amended(later results) results {
	kept := func(figures []*figure) []*figure {
		return slices.DeleteFunc(slices.Clone(figures), func(f *figure) bool { return later.has(f.Name) })
	}
	var runs []results
	for _, run := range r.Later {
		run.Figures = kept(run.Figures)
		if len(run.Figures) > 0 {
			runs = append(runs, run)
		}
	}
	r.Figures, r.Later = kept(r.Figures), append(runs, later)
	return r
}

// runMark returns the footnote mark of a figure that a later run has measured, or "".
func (r results) runMark(name string) string {
	for i, run := range r.Later {
		if run.has(name) {
			return " " + footnote(i)
		}
	}
	return ""
}

func footnote(index int) string { return fmt.Sprintf("<sup>%d</sup>", index+1) }
