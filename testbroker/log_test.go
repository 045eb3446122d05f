package testbroker

import (
	"fmt"
	"strings"
	"testing"
)

func TestLongLogKeepsItsNewestLines(t *testing.T) {
	var log logTail
	const lines = keptLogBytes
	for i := 1; i <= lines; i++ {
		fmt.Fprintln(&log, "line", i)
	}
	text := log.String()
	if !strings.Contains(text, "left out)\nline ") || !strings.HasSuffix(text, fmt.Sprintln("line", lines)) || len(log.text) > 2*keptLogBytes {
		t.Errorf("%d bytes are kept, and the text begins with %.80q", len(log.text), text)
	}
}
