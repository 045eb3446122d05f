// Findings writes the lists in findings/ from the heads of the scripts there. Run it in the
// repository's root: go run ./tests/docs/findings
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	all, err := pages("findings")
	for path, page := range all {
		err = errors.Join(err, os.WriteFile(filepath.Join("findings", path), page, 0o644))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "findings:", err)
		os.Exit(1)
	}
}
