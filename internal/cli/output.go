package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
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
func (t *table) writeTo(w io.Writer) {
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
		fmt.Fprintf(w, "%s\n", bytes.TrimRight(text, " "))
	}
	line(headings)
	for _, row := range t.rows {
		line(row)
	}
}

// writeOr writes the table or, if it has no rows, the given lines.
func (t *table) writeOr(w io.Writer, lines ...string) {
	if len(t.rows) == 0 {
		asLines(lines...)(w)
		return
	}
	t.writeTo(w)
}

// asLines returns a text for [env.show] that consists of lines.
func asLines(lines ...string) func(io.Writer) {
	return func(w io.Writer) {
		for _, line := range lines {
			fmt.Fprintln(w, line)
		}
	}
}

// asSections returns a text for [env.show] that has a section for each item, with an empty line between them.
func asSections[T any](items []T, write func(T, io.Writer)) func(io.Writer) {
	return func(w io.Writer) {
		for i, item := range items {
			if i > 0 {
				fmt.Fprintln(w)
			}
			write(item, w)
		}
	}
}

// printLine writes a line that may contain names or messages from clients or from another cluster. These are not trusted, so
// control characters are escaped before they reach the terminal.
func printLine(w io.Writer, format string, args ...any) {
	fmt.Fprintln(w, session.EscapeControls(fmt.Sprintf(format, args...)))
}

// printEach is printLine for each of some texts, after a prefix.
func printEach(w io.Writer, prefix string, texts []string) {
	for _, text := range texts {
		printLine(w, "%s%s", prefix, text)
	}
}

// printText prints a text. The function that writes it checks no errors: the buffer keeps the first one, and printText returns it.
func (e *env) printText(text func(io.Writer)) error {
	w := bufio.NewWriter(e.Stdout)
	text(w)
	return w.Flush()
}

// show prints a result. With -o json it encodes v; otherwise it calls the text function.
func (e *env) show(v any, text func(io.Writer)) error {
	if e.output != "json" {
		return e.printText(text)
	}
	return WriteJSON(e.Stdout, v)
}

// WriteJSON writes a result as -o json shows it.
func WriteJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// reportDone reports a completed action. It prints the lines, or the results with -o json.
func (e *env) reportDone(results any, lines ...string) error {
	return e.show(results, asLines(lines...))
}

// showVerdict is show for a command that exits with 4 if it has found something, such as an obstacle.
func (e *env) showVerdict(v any, text func(io.Writer), hasFound bool) error {
	if err := e.show(v, text); err != nil || !hasFound {
		return err
	}
	return session.ErrFound
}

// showPartial is show for a result that may lack parts because of err. It returns err too. If no part is left, it prints
// nothing, because an empty list would look like a result.
func (e *env) showPartial(v any, text func(io.Writer), parts int, err error) error {
	if parts == 0 && err != nil {
		return err
	}
	return errors.Join(err, e.show(v, text))
}

// textIf returns a text that only some cells or lines have, and "" for the others.
func textIf(condition bool, text string) string {
	if condition {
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
