package incident

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestReasonHasNoErrorTextOfGo(t *testing.T) {
	failed := func(cause error) error {
		return &net.OpError{Op: "dial", Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 9092}, Err: cause}
	}
	for want, err := range map[string]error{
		"no response came in time":                                 errors.Join(context.DeadlineExceeded, context.DeadlineExceeded),
		"broker 2: 10.0.0.1:9092 refuses connections":              fmt.Errorf("broker 2: %w", failed(os.NewSyscallError("connect", syscall.ECONNREFUSED))),
		"10.0.0.1:9092 does not respond; the response ended early": errors.Join(failed(os.ErrDeadlineExceeded), io.EOF),
		"the name west-1 cannot be resolved":                       &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Name: "west-1", Err: "no such host"}},
		"the connection to 10.0.0.1:9092 was closed":               failed(syscall.ECONNRESET),
		"remote error: tls: bad certificate":                       &net.OpError{Op: "remote error", Err: errors.New("tls: bad certificate")},
	} {
		if got := Reason(err); got != want {
			t.Errorf("%q becomes %q, want %q", err, got, want)
		}
	}
}
