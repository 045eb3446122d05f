// Gendoc writes docs/reference/config.md from the table of configuration keys, and the Helm chart's copy of the
// secure settings. Run it in the repository's root: go run ./internal/config/gendoc
package main

import (
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func main() {
	for path, content := range map[string][]byte{"docs/reference/config.md": config.Markdown(), config.ChartTemplatePath: config.ChartTemplate()} {
		if err := os.WriteFile(path, content, 0o644); err != nil {
			fmt.Fprintln(os.Stderr, "gendoc:", err)
			os.Exit(1)
		}
	}
}
