package cli

import (
	"strings"
	"testing"
)

func TestTablesCannotMoveTheCursor(t *testing.T) {
	table := newTable("NAME", ">N")
	table.addRow("a\x1b[2Jb\n", "1")
	table.addRow("plain ü", "22")
	var b strings.Builder
	table.writeTo(&b)
	want := "NAME          N\n" + `a\x1b[2Jb\n   1` + "\n" + "plain ü      22\n"
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", b.String(), want)
	}
}
