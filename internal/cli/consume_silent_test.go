package cli_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

// A broker that responds late may have more records. --exit once took it for the end, printed nothing and exited with 0.
func TestConsumeWaitsForALateResponse(t *testing.T) {
	t.Parallel()
	front, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer front.Close()
	b := brokertest.Start(t, "num.partitions=1", fmt.Sprintf("advertised.listeners=PLAINTEXT://%s", front.Addr()))
	var late atomic.Bool
	go func() {
		for {
			client, err := front.Accept()
			if err != nil {
				return
			}
			broker, err := net.Dial("tcp", b.Address())
			if err != nil {
				client.Close()
				continue
			}
			go func() {
				io.Copy(client, broker)
				client.Close()
			}()
			go func() {
				defer broker.Close()
				for head := make([]byte, 6); ; { // size and API key
					if _, err := io.ReadFull(client, head); err != nil {
						return
					}
					if binary.BigEndian.Uint16(head[4:]) == 1 && late.CompareAndSwap(true, false) {
						time.Sleep(2 * time.Second)
					}
					broker.Write(head)
					if _, err := io.CopyN(broker, client, int64(binary.BigEndian.Uint32(head))-2); err != nil {
						return
					}
				}
			}()
		}
	}()
	run := func(args ...string) string {
		t.Helper()
		var out, errs bytes.Buffer
		args = append(args, "-b", front.Addr().String())
		if code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Getenv: func(string) string { return "" }}); code != 0 {
			t.Errorf("%q: exit code %d, %s", args, code, errs.String())
		}
		return out.String()
	}
	run("produce", "letters", "a")
	late.Store(true)
	if got := run("consume", "letters", "--from-beginning", "--exit"); got != "a\n" || late.Load() {
		t.Errorf("printed %q", got)
	}
}
