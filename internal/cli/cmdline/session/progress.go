package session

import (
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// progressDelay keeps a short command quiet.
	progressDelay    = time.Second
	progressInterval = 200 * time.Millisecond
	// eraseLine returns the cursor to the beginning of its line, and erases that line.
	eraseLine = "\r\x1b[K"
	// maxProgressRunes keeps the text in one line of a usual terminal. Of a text that wraps, only the last line would be erased.
	maxProgressRunes = 79
)

// progressLine is the last line of a terminal, in which a long command says how far it has come. Any other output erases it first.
// The methods of a nil *progressLine do nothing.
type progressLine struct {
	terminal io.Writer

	mu      sync.Mutex
	next    time.Time // when the text may change again
	isShown bool
}

// attachProgress returns the progress line of standard error, or nil if that is no terminal.
func attachProgress(stdout, stderr io.Writer) *progressLine {
	file := TerminalOf(stderr)
	if file == nil {
		return nil
	}
	p := &progressLine{terminal: file, next: time.Now().Add(progressDelay)}
	for _, w := range []io.Writer{stdout, stderr} {
		if t, ok := w.(*terminal); ok {
			t.progress = p
		}
	}
	return p
}

// ShowProgress tells a user at a terminal how far a long command has come. It may be called very often, from any goroutine.
func (e *Env) ShowProgress(format string, args ...any) {
	p := e.progress
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); !now.Before(p.next) {
		p.next, p.isShown = now.Add(progressInterval), true
		fmt.Fprintf(p.terminal, "%s%.*s", eraseLine, maxProgressRunes, EscapeControls(fmt.Sprintf(format, args...)))
	}
}

// EndProgress erases what ShowProgress has written. A command calls it in case it prints nothing else on the terminal.
func (e *Env) EndProgress() { e.progress.erase() }

func (p *progressLine) erase() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isShown {
		p.isShown = false
		fmt.Fprint(p.terminal, eraseLine)
	}
}
