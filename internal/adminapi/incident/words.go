package incident

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
)

// Count returns a number with the words that fit it, such as "1 partition is" or "35 partitions are".
func Count(n int, one, several string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", several)
}

// Reason returns the text of an error for an operator. Go's texts for timeouts and failed connections become plain words,
// and the rest stays. Joined errors are on one line, each text once.
func Reason(err error) string {
	var lines []string
	for line := range strings.SplitSeq(reword(err.Error(), err), "\n") {
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}

// reword replaces, in text, the texts of err and of the errors that it wraps.
func reword(text string, err error) string {
	if words := plainWords(err); words != "" {
		return strings.ReplaceAll(text, err.Error(), words)
	}
	switch e := err.(type) { //nolint:errorlint // reword visits each error of the chain itself
	case interface{ Unwrap() error }:
		return reword(text, e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			text = reword(text, part)
		}
	}
	return text
}

// plainWords returns "" for an error that has no better words than its own.
func plainWords(err error) string {
	switch err {
	case context.DeadlineExceeded, os.ErrDeadlineExceeded: //nolint:errorlint // reword visits each error of the chain itself
		return "no response came in time"
	case context.Canceled:
		return "the request was given up"
	case io.EOF, io.ErrUnexpectedEOF:
		return "the response ended early"
	}
	network, ok := err.(*net.OpError) //nolint:errorlint // reword visits each error of the chain itself
	if !ok {
		return ""
	}
	if name, ok := errors.AsType[*net.DNSError](err); ok {
		return "the name " + name.Name + " cannot be resolved"
	}
	switch {
	case network.Addr == nil: // such as an alert of TLS
		return ""
	case network.Timeout():
		return fmt.Sprint(network.Addr, " does not respond")
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Sprint(network.Addr, " refuses connections")
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return fmt.Sprint("there is no route to ", network.Addr)
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE), errors.Is(err, net.ErrClosed):
		return fmt.Sprint("the connection to ", network.Addr, " was closed")
	}
	return ""
}
