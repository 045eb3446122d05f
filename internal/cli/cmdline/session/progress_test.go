package session

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgressIsShownLateAndErased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var screen strings.Builder
		NewEnv(Streams{Stdout: &screen, Stderr: &screen}).ShowProgress("not on a terminal")
		e := &Env{progress: &progressLine{terminal: &screen, next: time.Now().Add(progressDelay)}}
		for i := range 14 {
			e.ShowProgress("%d\x1b", i)
			time.Sleep(100 * time.Millisecond)
		}
		e.EndProgress()
		e.EndProgress()
		if want := eraseLine + EscapeControls("10\x1b") + eraseLine + EscapeControls("12\x1b") + eraseLine; screen.String() != want {
			t.Errorf("got %q, want %q", &screen, want)
		}
	})
}
