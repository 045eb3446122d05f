// Findings writes findings/README.md from the heads of the scripts in findings/. Run it in the
// repository's root: go run ./tests/docs/findings
package main

import (
	"fmt"
	"os"
)

func main() {
	page, err := readme("findings")
	if err == nil {
		err = os.WriteFile("findings/README.md", page, 0o644)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "findings:", err)
		os.Exit(1)
	}
}
