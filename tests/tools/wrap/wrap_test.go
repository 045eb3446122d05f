package main

import (
	"io/fs"
	"os"
	"testing"

	"github.com/barnabas-broker/barnabas/tests/internal/markdown"
)

func TestProseIsWrapped(t *testing.T) {
	root := os.DirFS("../../..")
	pages, err := markdown.Pages(root)
	if err != nil || len(pages) == 0 {
		t.Fatalf("%d pages, %v", len(pages), err)
	}
	for _, page := range pages {
		text, err := fs.ReadFile(root, page)
		if err != nil {
			t.Fatal(err)
		}
		if markdown.Wrap(string(text)) != string(text) {
			t.Errorf("%s has prose of more than %d columns: go run ./tests/tools/wrap", page, markdown.Width)
		}
	}
}
