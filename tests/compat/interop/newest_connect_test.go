//go:build long

package interop

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

const (
	// maxConnectionCost is what a connection may cost Barnabas, in CPU time of Apache Kafka's broker.
	maxConnectionCost = 0.25
	// maxBareCost is what it may cost where no Go program can be so cheap: in CPU time of the bare server.
	maxBareCost = 1.5
)

// bareServerOf makes the test binary the bare server; its value is the address of a broker.
const bareServerOf = "BARNABAS_BARE_SERVER_OF"

// connect measures the brokers' CPU time for connections that are opened one after the other, each
// until a producer could use it. As many connections before let Java compile what it runs.
//
// A bare server is measured beside them. It accepts, reads, writes the same bytes and closes, and does nothing
// else: what it costs is the kernel's TCP and Go's scheduler.
func (s *comparison) connect() error {
	used := map[peers.Kind]time.Duration{}
	var bare time.Duration
	for _, kind := range both {
		b, err := s.start(kind, "connect-"+string(kind), peers.BrokerOptions{})
		if err != nil {
			return err
		}
		used[kind], err = s.connectTo(string(kind), b.Addr, b.Pid)
		if err == nil && kind == peers.Barnabas {
			bare, err = s.connectToBareServer(b.Addr)
		}
		b.Close()
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	ratio := float64(used[peers.Barnabas]) / float64(used[peers.Apache44])
	overBare := float64(used[peers.Barnabas]) / float64(bare)
	s.check(ratio <= maxConnectionCost || overBare <= maxBareCost,
		"%d connections: %v of CPU time with Barnabas, %v with Apache Kafka %s: %.2f, wanted %.2f; "+
			"%v with a server that only accepts and responds: %.2f, at most %.2f",
		*connections, used[peers.Barnabas], used[peers.Apache44], newestVersion, ratio, maxConnectionCost, bare, overBare, maxBareCost)
	return nil
}

func (s *comparison) connectTo(name, addr string, pid int) (time.Duration, error) {
	c, err := s.java("connect-client-"+name, "warn", "connect", addr)
	if err != nil {
		return 0, err
	}
	var samples [2]procfs.Sample
	for i := range samples {
		fmt.Fprintln(c.in, *connections)
		if !c.out.Scan() {
			return 0, fmt.Errorf("the client ended: see %s", c.logPath)
		}
		if samples[i], err = procfs.Read(pid); err != nil {
			return 0, err
		}
	}
	c.in.Close()
	_, err = c.rest()
	return samples[1].CPU - samples[0].CPU, err
}

// connectToBareServer measures the bare server, which responds with the bytes of the broker at addr.
func (s *comparison) connectToBareServer(addr string) (time.Duration, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	server := exec.Command(self)
	server.Env = append(os.Environ(), bareServerOf+"="+addr)
	server.Stderr = s.t.Output()
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := server.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := server.Start(); err != nil {
		return 0, err
	}
	defer server.Wait()
	defer server.Process.Kill()
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		return 0, fmt.Errorf("the bare server did not start: %w", lines.Err())
	}
	return s.connectTo("bare", lines.Text(), server.Process.Pid)
}

// serveBare is the bare server. It prints its address.
func serveBare(broker string) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	var response []byte
	fmt.Println(l.Addr())
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		if response == nil {
			if response, err = firstResponse(c, broker); err != nil {
				return err
			}
			continue
		}
		go func() {
			defer c.Close()
			request := make([]byte, 4096)
			own := append([]byte(nil), response...)
			for {
				if n, err := c.Read(request); err != nil || n < 12 {
					return
				}
				copy(own[4:8], request[8:12]) // the correlation id
				if _, err := c.Write(own); err != nil {
					return
				}
			}
		}()
	}
}

// firstResponse passes the first request on c to the broker, and its response back.
func firstResponse(c net.Conn, broker string) ([]byte, error) {
	defer c.Close()
	b, err := net.Dial("tcp", broker)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	request := make([]byte, 4096)
	n, err := c.Read(request)
	if err != nil {
		return nil, err
	}
	if _, err := b.Write(request[:n]); err != nil {
		return nil, err
	}
	size := make([]byte, 4)
	if _, err := io.ReadFull(b, size); err != nil {
		return nil, err
	}
	response := append(size, make([]byte, binary.BigEndian.Uint32(size))...)
	if _, err := io.ReadFull(b, response[4:]); err != nil {
		return nil, err
	}
	_, err = c.Write(response)
	return response, err
}
