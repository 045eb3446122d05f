package planning

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// ReadResetFile reads a file of new offsets. The file is either the JSON output of a dry run, or Kafka's CSV: lines of
// topic,partition,offset, with the group as an extra first column if there are several groups. The name - means standard
// input. The result has the offsets of each of the groups, by topic and partition.
func ReadResetFile(of *ResetOptions, groups []string, stdin io.Reader) (plans []map[string]map[int32]int64, _ error) {
	content, err := textfile.ReadArgument(of.File, stdin, textfile.MaxListBytes)
	if err != nil {
		return nil, &session.Failure{What: "cannot read the plan", Cause: err}
	}
	table := offsetTable{of: of, byGroup: map[string][]ops.OffsetChange{}}
	for _, group := range groups {
		table.byGroup[group] = nil
	}
	if text := string(content); !strings.HasPrefix(strings.TrimSpace(text), "[") {
		err = table.parseCSV(text)
	} else if err = cmdline.DecodeJSON(content, &table.ofAnyGroup); err == nil {
		err = requireFields(content, "topic", "partition", "offset")
	}
	for _, group := range groups {
		plan := table.offsetsOf(group)
		if err == nil && len(plan) == 0 && !of.MayLackGroup {
			err = fmt.Errorf("it has no offsets of the group %s", group)
		}
		plans = append(plans, plan)
	}
	if _, isFailure := errors.AsType[*session.Failure](err); isFailure {
		return nil, err
	} else if err != nil {
		return nil, &session.Failure{What: "cannot read the plan " + of.File, Cause: err}
	}
	return plans, nil
}

func (t *offsetTable) offsetsOf(group string) map[string]map[int32]int64 {
	plan := map[string]map[int32]int64{}
	for _, c := range slices.Concat(t.ofAnyGroup, t.byGroup[group]) {
		if plan[c.Topic] == nil {
			plan[c.Topic] = map[int32]int64{}
		}
		plan[c.Topic][c.Partition] = c.Offset
	}
	return plan
}

// parseCSV adds the rows of a CSV file. It takes the file also as a spreadsheet saves it: with semicolons or tabs, with empty
// cells and rows, and with a header that names the columns.
func (t *offsetTable) parseCSV(text string) error {
	if !strings.Contains(text, "\n") { // Excel for macOS can end lines with CR
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	lines := csv.NewReader(strings.NewReader(text))
	hasComments := strings.HasPrefix(text, "# ") // the output of `group delete`; in other files, # may begin the id of a group
	if hasComments {
		lines.Comment = '#'
	}
	lines.Comma = findSeparator(text, hasComments)
	lines.FieldsPerRecord, lines.TrimLeadingSpace = -1, lines.Comma != '\t' // with tabs, it would drop empty cells
	for {
		cells, err := lines.Read()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := t.addRow(cells); err != nil {
			line, _ := lines.FieldPos(0)
			return &session.Failure{What: fmt.Sprintf("cannot read line %d of %s", line, t.of.File), Why: err.Error()}
		}
	}
}

// findSeparator returns the last separator of the first row. The id of a group may contain any of them, but a number cannot.
func findSeparator(text string, hasComments bool) rune {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if i := strings.LastIndexAny(line, ",;\t"); i >= 0 && !(hasComments && line[0] == '#') {
			return rune(line[i])
		}
	}
	return ','
}

// offsetTable collects the offsets of some groups from a file.
type offsetTable struct {
	of         *ResetOptions
	columns    []string // their names, from the header or else by the width of the first row
	hasHeader  bool
	byGroup    map[string][]ops.OffsetChange // it has a key for each wanted group
	ofAnyGroup []ops.OffsetChange            // those that name no group
}

func (t *offsetTable) addRow(cells []string) error {
	for len(cells) > 0 && strings.TrimSpace(cells[len(cells)-1]) == "" {
		cells = cells[:len(cells)-1]
	}
	if len(cells) == 0 {
		return nil
	}
	if isHeader, err := t.readHeader(cells); isHeader {
		return err
	}
	if t.columns == nil {
		t.columns = []string{"topic", "partition", "offset"}
		if len(cells) == 4 {
			t.columns = slices.Insert(t.columns, 0, "group")
		}
	}
	// If rows could have any width, one with a note or with a comma in its number would pass for the row of another group.
	group := slices.Index(t.columns, "group")
	switch {
	case group < 0 && t.of.HasGroups:
		return errors.New("expected group,topic,partition,offset")
	case len(cells) > len(t.columns) || (len(cells) < len(t.columns) && !t.hasHeader):
		return fmt.Errorf("expected %.200s, but it has %s", strings.Join(t.columns, ","), ops.FormatCount(len(cells), "column"))
	}
	cells = append(cells, make([]string, len(t.columns)-len(cells))...)
	if group >= 0 {
		if _, isWanted := t.byGroup[cells[group]]; !isWanted { // the id of a group may end with a space
			return nil
		}
	}
	cell := func(name string) string { return strings.TrimSpace(cells[slices.Index(t.columns, name)]) }
	partition, err1 := strconv.ParseInt(cell("partition"), 10, 32)
	offset, err2 := strconv.ParseInt(cell("offset"), 10, 64)
	switch {
	case cell("topic") == "":
		return errors.New("it has no topic")
	case err1 != nil || err2 != nil || partition < 0 || offset < 0: // a spreadsheet rounds what it writes as 1.5E+09
		return fmt.Errorf("partition and offset must be non-negative integers in digits, not %.50q and %.50q", cell("partition"), cell("offset"))
	}
	change := ops.OffsetChange{Topic: cell("topic"), Partition: int32(partition), Offset: offset}
	if group < 0 {
		t.ofAnyGroup = append(t.ofAnyGroup, change)
	} else {
		t.byGroup[cells[group]] = append(t.byGroup[cells[group]], change)
	}
	return nil
}

// readHeader takes the names of the columns from a row that has them.
func (t *offsetTable) readHeader(cells []string) (isHeader bool, _ error) {
	names, counts := make([]string, len(cells)), map[string]int{}
	for i, cell := range cells {
		names[i] = strings.ToLower(strings.TrimSpace(cell))
		counts[names[i]]++
	}
	if min(counts["topic"], counts["partition"], counts["offset"]) == 0 {
		return false, nil
	}
	if max(counts["group"], counts["topic"], counts["partition"], counts["offset"]) > 1 {
		return true, errors.New("it names a column twice")
	}
	t.columns, t.hasHeader = names, true
	return true, nil
}
