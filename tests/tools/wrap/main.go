// Command wrap wraps the prose of Markdown pages at 120 columns, so that a diff shows the sentence that has changed. Run it
// in the repository's root: go run ./tests/tools/wrap [PAGE...]. Without arguments it takes all pages.
package main

import (
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/tests/internal/markdown"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "wrap:", err)
		os.Exit(1)
	}
}

func run(pages []string) (err error) {
	if len(pages) == 0 {
		if pages, err = markdown.Pages(os.DirFS(".")); err != nil {
			return err
		}
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		wrapped := markdown.Wrap(string(text))
		if wrapped == string(text) {
			continue
		}
		if err := os.WriteFile(page, []byte(wrapped), 0o644); err != nil {
			return err
		}
		fmt.Println(page)
	}
	return nil
}
