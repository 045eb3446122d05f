//go:build long

package moves

import (
	"os"
	"strings"
	"testing"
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
	page, err := os.ReadFile("../../../../docs/guides/" + string(g))
	check(t, err)
	if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), text) {
		t.Errorf("%s no longer says %q", g, text)
	}
	return text
}
