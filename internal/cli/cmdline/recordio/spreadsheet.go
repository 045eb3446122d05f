package recordio

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
)

// A spreadsheet saves an empty row as separators alone. It puts some cells in quotes, and doubles the quotes within them. To remove
// quotes would be a guess, because "a" is also a string of JSON. But no JSON has doubled quotes of this form, so such a line is rejected.

var (
	errEmptyRow   = errors.New("the line has only separators")
	errQuotedCell = errors.New("it has a cell with doubled quotes, as a spreadsheet saves it, and they would become part of the record")
)

// spreadsheetSigns notes what the lines of an input have had. Any goroutine may use it.
type spreadsheetSigns struct{ hasEmptyRow, hasQuotes atomic.Bool }

// mayBeSpreadsheet reports whether the input is a text with a separator that spreadsheets use.
func (o *ProduceOptions) mayBeSpreadsheet() bool {
	return o.readsText() && (o.KeySeparator == "\t" || o.KeySeparator == "," || o.KeySeparator == ";")
}

// check returns errEmptyRow or errQuotedCell for a line that has a separator.
func (s *spreadsheetSigns) check(line []byte, separator string) error {
	if len(bytes.Trim(line, separator)) == 0 {
		s.hasEmptyRow.Store(true)
		return errEmptyRow
	}
	// A comma can be within JSON, whose parts must not be taken for cells. So only a tab divides the value.
	for rest, isLast := line, false; !isLast; {
		cell, after, hasMore := rest, []byte(nil), false
		if separator == "\t" || len(rest) == len(line) {
			cell, after, hasMore = bytes.Cut(rest, []byte(separator))
		}
		rest, isLast = after, !hasMore
		if len(cell) < 2 || cell[0] != '"' || cell[len(cell)-1] != '"' {
			continue
		}
		inner := cell[1 : len(cell)-1]
		switch quotes := bytes.Count(inner, []byte(`"`)); {
		case quotes == 0:
			s.hasQuotes.Store(true)
		case quotes == 2*bytes.Count(inner, []byte(`""`)):
			return errQuotedCell
		}
	}
	return nil
}

func (s *spreadsheetSigns) warn(w io.Writer) {
	if s.hasEmptyRow.Load() {
		fmt.Fprintln(w, "barnabas: warning: left out empty rows, which have only separators")
	}
	if s.hasQuotes.Load() {
		fmt.Fprintln(w, "barnabas: warning: some keys or values are in quotes, which are part of the records; if a spreadsheet has added them, use --json")
	}
}
