package session

import (
	"fmt"
	"io"
	"os"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// terminal writes to a terminal, and escapes the control characters that the terminal would act on. Clients choose much of what commands
// print, such as names, schemas and records. Unescaped, such a text could hide or rewrite the lines above it, or set the clipboard.
// Files and pipes get the bytes as they are.
type terminal struct {
	file *os.File
	mu   sync.Mutex
	held []byte // the beginning of a character whose rest may come with the next write

	progress *progressLine // may be nil
}

// escapeIfTerminal returns a writer that escapes control characters if w is a terminal, and otherwise w.
func escapeIfTerminal(w io.Writer) io.Writer {
	if f, isFile := w.(*os.File); isFile && term.IsTerminal(int(f.Fd())) {
		return &terminal{file: f}
	}
	return w
}

// TerminalOf returns the terminal behind a stream of an [Env], or nil if there is none. What is written to the result is not escaped.
func TerminalOf(w io.Writer) *os.File {
	if t, isTerminal := w.(*terminal); isTerminal {
		return t.file
	}
	return nil
}

// Write implements io.Writer.
func (t *terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.progress.erase()
	var escaped []byte
	escaped, t.held = escapeForTerminal(append(t.held, p...))
	if _, err := t.file.Write(escaped); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapeForTerminal escapes invalid UTF-8, and all control characters but tabs and line ends. JSON stays valid. If text ends within a
// character, that part is returned as rest.
func escapeForTerminal(text []byte) (escaped, rest []byte) {
	for len(text) > 0 && utf8.FullRune(text) {
		r, size := utf8.DecodeRune(text)
		isLineEnd := r == '\n' || (r == '\r' && len(text) > 1 && text[1] == '\n')
		switch {
		case r == utf8.RuneError && size == 1, r < ' ' && r != '\t' && !isLineEnd:
			escaped = fmt.Appendf(escaped, `\x%02x`, text[0])
		case r > ' ' && unicode.IsControl(r): // a JSON encoder leaves these as they are
			escaped = fmt.Appendf(escaped, `\u%04x`, r)
		default:
			escaped = append(escaped, text[:size]...)
		}
		text = text[size:]
	}
	return escaped, append(rest, text...)
}
