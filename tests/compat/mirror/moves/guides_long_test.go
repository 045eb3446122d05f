//go:build long

package moves

import (
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/tests/internal/markdown"
)

// guide is the name of a page in docs/guides.
type guide string

const (
	moveGuide guide = "move-with-mirror.md"
	siteGuide guide = "second-site.md"
)

func guideFor(why occasion) guide {
	if why == byFailover {
		return siteGuide
	}
	return moveGuide
}

// says fails the test unless the page has a text, wherever its lines are broken. It returns the text. So a step that is changed in
// a guide has to be changed here too.
func (g guide) says(t *testing.T, text string) string {
	t.Helper()
	if !strings.Contains(strings.Join(strings.Fields(g.read(t)), " "), text) {
		t.Errorf("%s no longer says %q", g, text)
	}
	return text
}

// script returns the commands of the page's block "sh NAME". The block must not be indented.
func (g guide) script(t *testing.T, name string) string {
	t.Helper()
	for _, b := range markdown.Blocks(g.read(t)) {
		if b.Kind == markdown.Code && b.Lines[0] == "```sh "+name {
			return strings.Join(b.Lines[1:len(b.Lines)-1], "\n")
		}
	}
	t.Fatalf("%s has no script %s", g, name)
	return ""
}

func (g guide) read(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/guides/" + string(g))
	check(t, err)
	return string(page)
}
