package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"golang.org/x/sys/unix"
)

// openTerminal returns the two ends of a new pseudo-terminal.
func openTerminal(t *testing.T) (keyboard, terminal *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no pseudo-terminals:", err)
	}
	t.Cleanup(func() { keyboard.Close() })
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err := errors.Join(err, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	if terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Skip("no pseudo-terminals:", err)
	}
	t.Cleanup(func() { terminal.Close() })
	return keyboard, terminal
}

func echoes(terminal *os.File) bool {
	state, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	return err == nil && state.Lflag&unix.ECHO != 0
}

func TestPasswordPromptHidesInputAndEndsOnASignal(t *testing.T) {
	for _, tt := range []struct{ typed, want string }{
		{"secret\nsecret\n", "secret <nil>"},
		{"secret\nother\n", " the passwords differ"},
		{"", " context canceled"},
	} {
		keyboard, terminal := openTerminal(t)
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		e := &env{Env: &session.Env{Ctx: ctx, Stdin: terminal, Stderr: io.Discard}}
		result := make(chan string, 1)
		go func() {
			password, err := e.askPassword("alice")
			result <- fmt.Sprintf("%s %v", password, err)
		}()
		testkit.Eventually(t, "the terminal to stop echoing", func() bool { return !echoes(terminal) })
		if tt.typed == "" {
			interrupt()
		}
		keyboard.WriteString(tt.typed)
		if got := <-result; got != tt.want || !echoes(terminal) {
			t.Errorf("%q: got %q, echo %v", tt.typed, got, echoes(terminal))
		}
		keyboard.WriteString("\n") // ends the read that the signal has left
	}
}

func TestPasswordPromptNeedsATerminal(t *testing.T) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	for _, stdin := range []io.Reader{null, strings.NewReader("a\na\n")} {
		if _, err := (&env{Env: &session.Env{Stdin: stdin}}).askPassword("alice"); err != errNoTerminal {
			t.Errorf("%T: %v", stdin, err)
		}
	}
}

func TestNamesReachATerminalEscaped(t *testing.T) {
	keyboard, terminal := openTerminal(t)
	streams := Streams{Stdout: terminal, Stderr: terminal, Getenv: func(string) string { return "" }}
	Run([]string{"kafka-topics.sh", "--\x1b]0;marker\x07"}, streams)
	fmt.Fprint(session.NewEnv(streams).Stdout, "group \x1b]0;marker\x07\nEND")
	var shown []byte
	for buffer := make([]byte, 4096); !bytes.HasSuffix(shown, []byte("END")); {
		n, err := keyboard.Read(buffer)
		if err != nil {
			t.Fatal(err)
		}
		shown = append(shown, buffer[:n]...)
	}
	if bytes.ContainsAny(shown, "\x1b\x07") || !bytes.Contains(shown, []byte(`group \x1b]0;marker\x07`)) {
		t.Errorf("the terminal got %q", shown)
	}
}
