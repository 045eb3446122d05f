//go:build unix

package platform

import (
	"os"

	"golang.org/x/sys/unix"
)

// TerminalSize returns how many lines and columns a terminal shows. It reports false if f is no terminal.
func TerminalSize(f *os.File) (lines, columns int, ok bool) {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil || size.Row == 0 || size.Col == 0 {
		return 0, 0, false
	}
	return int(size.Row), int(size.Col), true
}

// HideInput stops a terminal from showing what is typed, until show is called. It fails if f is no terminal.
func HideInput(f *os.File) (show func(), err error) {
	before, err := unix.IoctlGetTermios(int(f.Fd()), getTermios)
	if err != nil {
		return nil, err
	}
	silent := *before
	silent.Lflag &^= unix.ECHO
	if err := unix.IoctlSetTermios(int(f.Fd()), setTermios, &silent); err != nil {
		return nil, err
	}
	return func() { unix.IoctlSetTermios(int(f.Fd()), setTermios, before) }, nil
}
