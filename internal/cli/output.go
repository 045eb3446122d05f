package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// table is rows of text under headings. A column whose heading begins with > is right-aligned.
type table struct {
	headings []string
	rows     [][]string
}

func newTable(headings ...string) *table { return &table{headings: headings} }

func (t *table) addRow(cells ...string) { t.rows = append(t.rows, cells) }

// writeTo writes the table with its columns aligned. It escapes control characters, because names and values come from
// untrusted clients.
func (t *table) writeTo(w io.Writer) error {
	right := make([]bool, len(t.headings))
	widths := make([]int, len(t.headings))
	headings := make([]string, len(t.headings))
	for i, h := range t.headings {
		headings[i] = strings.TrimPrefix(h, ">")
		right[i] = h != headings[i]
		widths[i] = len(headings[i])
	}
	for _, row := range t.rows {
		for i := range row {
			row[i] = session.EscapeControls(row[i])
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
	}
	b := bufio.NewWriter(w)
	var text []byte
	line := func(cells []string) {
		text = text[:0]
		for i, cell := range cells {
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if right[i] {
				text = append(append(text, pad...), cell...)
			} else {
				text = append(append(text, cell...), pad...)
			}
			text = append(text, "  "...)
		}
		b.Write(bytes.TrimRight(text, " "))
		b.WriteByte('\n')
	}
	line(headings)
	for _, row := range t.rows {
		line(row)
	}
	return b.Flush()
}

// show prints a result. With -o json it encodes v; otherwise it calls the text function.
func (e *env) show(v any, text func(w io.Writer) error) error {
	if e.output != "json" {
		return text(e.Stdout)
	}
	enc := json.NewEncoder(e.Stdout)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// reportDone reports a completed action. It prints the lines, or the results with -o json.
func (e *env) reportDone(results any, lines ...string) error {
	return e.show(results, func(w io.Writer) error {
		_, err := io.WriteString(w, strings.Join(lines, "\n")+"\n")
		return err
	})
}

// textIf returns text for a cell that marks some rows, and "" for the others.
func textIf(isMarked bool, text string) string {
	if isMarked {
		return text
	}
	return ""
}

func formatNumber[T ~int | ~int16 | ~int32 | ~int64](n T) string {
	return strconv.FormatInt(int64(n), 10)
}

func formatNumbers(list []int32) string { return ops.FormatIDs(list) }

func formatSize(n int64) string { return ops.FormatSize(n) }

func formatTimestamp(ms int64) string {
	if ms < 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// droppedTable lists the records that a change removes.
func droppedTable(dropped []ops.Dropped) *table {
	t, now := newTable(ops.DroppedHeadings()...), time.Now()
	for _, d := range dropped {
		t.addRow(d.Cells(now)...)
	}
	return t
}
