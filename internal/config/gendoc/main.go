// Gendoc writes docs/reference/config.md from the table of configuration keys. Run it in the
// repository's root: go run ./internal/config/gendoc
package main

import (
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func main() {
	if err := os.WriteFile("docs/reference/config.md", config.Markdown(), 0o644); err != nil {
		fmt.Fprintln(os.Stderr, "gendoc:", err)
		os.Exit(1)
	}
}
