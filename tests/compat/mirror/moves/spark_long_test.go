//go:build long

package moves

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// sparkJVM has the options that Spark's own launcher would add. Spark rejects a smaller heap.
var sparkJVM = []string{"-Xmx512m", "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "--add-opens=java.base/java.nio=ALL-UNNAMED",
	"--add-opens=java.base/java.lang.invoke=ALL-UNNAMED", "--add-opens=java.base/sun.util.calendar=ALL-UNNAMED"}

// spark is SparkJob.java. It runs at one site at a time, so one JVM serves both. At a switch, the second site gets a copy of the
// checkpoint and the table. After a rehearsal, the first site goes on with its own.
type spark struct {
	*job
	first *site
}

func (s *spark) prepare(first *site) {
	s.first = first
	s.t.Setenv("SPARK_LOCAL_IP", "127.0.0.1")
	first.run("barnabas topic create -p 3 " + s.input)
}

// dataAt returns the folder that has the checkpoint and the table of a site.
func (s *spark) dataAt(at *site) string { return filepath.Join(s.dirAt(at), "data") }

func (s *spark) start(at *site, why occasion) {
	if why != atFirstSite {
		check(s.t, os.RemoveAll(s.dataAt(at)))
		check(s.t, os.CopyFS(s.dataAt(at), os.DirFS(s.dataAt(s.first))))
	}
	switch why {
	case byPromotion:
		moveGuide.says(s.t, "| Spark structured streaming | Start it with the same checkpoint folder.")
	case byFailover:
		at.runScript(s.dataAt(at), siteGuide.script(s.t, "spark"))
	}
	s.jvmAt(s.first).start(withPrefix("kafka.", at.clientSettings()), map[string]string{
		"checkpoint":      filepath.Join(s.dataAt(at), "checkpoint"),
		"table":           filepath.Join(s.dataAt(at), "table"),
		"startingOffsets": "earliest",
		"groupIdPrefix":   "orders-spark",
	})
}

func (s *spark) stop(at *site, why occasion) {
	s.jvmAt(s.first).stop()
	if why != byFailover {
		return
	}
	siteGuide.says(s.t, "It skips no record, and repeats none.")
	table, err := s.readTable(at)
	check(s.t, err)
	if table.repeats() > 0 {
		s.t.Errorf("Spark has repeated %d records after a failover", table.repeats())
	}
	s.start(s.first, atFirstSite)
}

// noteSwitch lets the query of a lost site run until its checkpoint is beyond the copy, and then stops it.
func (s *spark) noteSwitch(first *site, why occasion) {
	if why != byFailover {
		return
	}
	var mayBeCopied []int
	testkit.Eventually(s.t, "Spark's inputs", func() (err error) {
		mayBeCopied, err = s.inputs(first)
		return err
	}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
	testkit.Eventually(s.t, "a row of Spark that the second site lacks", func() error {
		s.jvmAt(first).checkRuns()
		table, err := s.readTable(first)
		if err == nil && len(table.has) <= len(mayBeCopied) {
			return fmt.Errorf("the table has %d rows, and the second site may have %d records", len(table.has), len(mayBeCopied))
		}
		return err
	}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
	s.jvmAt(first).stop()
}

func (s *spark) results(at *site) (map[string]tally, error) {
	table, err := s.readTable(at)
	return map[string]tally{"Spark's table": table}, err
}

// readTable reads the files that the log of the sink lists, as Spark does. Other files are of batches that were not committed.
func (s *spark) readTable(at *site) (tally, error) {
	logs, err := filepath.Glob(filepath.Join(s.dataAt(at), "table", "_spark_metadata", "[0-9]*"))
	if err != nil {
		return tally{}, err
	}
	files := map[string]bool{} // a compacted log repeats the entries of those before it
	for _, path := range logs {
		data, err := os.ReadFile(path)
		if err != nil {
			return tally{}, err
		}
		_, entries, _ := strings.Cut(string(data), "\n") // the first line is a version
		for line := range strings.Lines(entries) {
			var entry struct{ Path string }
			if err := json.Unmarshal([]byte(line), &entry); err != nil {
				return tally{}, err
			}
			files[filepath.Join(s.dataAt(at), "table", filepath.Base(entry.Path))] = true
		}
	}
	var all []int
	for path := range files {
		numbers, readErr := readLines(path)
		all, err = append(all, numbers...), errors.Join(err, readErr)
	}
	return tallyOf(all), err
}
