package activity

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write documents that are generated")

func TestEachErrorCodeHasOneRow(t *testing.T) {
	source, err := os.ReadFile("../../protocol/error_codes.go")
	declared := regexp.MustCompile(`(\w+) +ErrorCode = (-?\d+)`).FindAllStringSubmatch(string(source), -1)
	if len(declared) < 138 {
		t.Fatal(len(declared), err)
	}
	rows := map[string]int{}
	for _, row := range Codes {
		for _, code := range row.Codes {
			rows[strconv.Itoa(int(code))]++
		}
	}
	for _, d := range declared {
		if rows[d[2]] != 1 {
			t.Errorf("%s has %d rows in Codes", d[1], rows[d[2]])
		}
	}
}

func TestDocumentOfErrorsMatchesTable(t *testing.T) {
	const path = "../../docs/reference/errors.md"
	b := bytes.NewBufferString(`# Error codes

<!-- Written by go test ./broker/activity -run Document -update from broker/activity/codes.go. Do not edit. -->

When an error becomes the notice [A client keeps failing](incidents.md#applications), and what to do then.
`)
	for class, title := range slices.Backward([]string{Normal: "Normal", Transient: "Transient", Occasional: "Occasional", Mistake: "Mistakes"}) {
		fmt.Fprintf(b, "\n## %s\n\n%s\n\n| code | what to do | normal in APIs with |\n|---|---|---|\n", title, Class(class).Rule())
		for _, row := range Codes {
			var names []string
			for _, code := range row.Codes {
				names = append(names, (&Failure{Code: code}).CodeName())
			}
			if row.Class == Class(class) {
				fmt.Fprintf(b, "| %s | %s | %s |\n", strings.Join(names, ", "), row.Advice, strings.Join(row.NormalIn, ", "))
			}
		}
	}
	if *update {
		if err := os.WriteFile(path, b.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, _ := os.ReadFile(path); !bytes.Equal(have, b.Bytes()) {
		t.Error("docs/reference/errors.md is stale: make generate")
	}
}
