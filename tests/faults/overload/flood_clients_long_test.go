//go:build long

package overload

import (
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// unauthenticatedClients is the process that opens their connections.
type unauthenticatedClients struct {
	cmd    *exec.Cmd
	once   sync.Once
	opened atomic.Int64 // connections so far
}

func startUnauthenticatedClients(what string, t *target) (*unauthenticatedClients, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, "-unauthenticated", what+","+t.plaintext+","+t.encrypted)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	cmd.Stderr = os.Stderr
	said, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	s := &unauthenticatedClients{cmd: cmd}
	go func() {
		var n int64
		for {
			if _, err := fmt.Fscanln(said, &n); err != nil {
				return
			}
			s.opened.Store(n)
		}
	}()
	return s, nil
}

func (s *unauthenticatedClients) pid() int { return s.cmd.Process.Pid }

func (s *unauthenticatedClients) stop() {
	s.once.Do(func() {
		s.cmd.Process.Kill()
		s.cmd.Wait()
	})
}

// runUnauthenticatedClients is the other process. It connects to the loopback only, and ends
// when it is killed or after ten minutes.
func runUnauthenticatedClients(args []string) error {
	if len(args) != 3 {
		return fmt.Errorf("%d arguments, want 3", len(args))
	}
	for _, address := range args[1:] {
		if at, err := netip.ParseAddrPort(address); err != nil || !at.Addr().IsLoopback() {
			return fmt.Errorf("%q is no address of the loopback", address)
		}
	}
	// All its threads, those to come too: Linux has a policy for each.
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			if err := unix.SchedSetAttr(id, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_IDLE}, 0); err != nil {
				return err
			}
		}
	}
	leave := time.After(10 * time.Minute)
	tick := time.NewTicker(time.Second / 50)
	defer tick.Stop()
	places := make(chan int, floodConnections)
	for i := range floodConnections {
		places <- i
	}
	opened := 0
	for credit := 0; ; {
		select {
		case <-leave:
			return nil
		case <-tick.C:
			credit = floodRate / 50
			fmt.Println(opened)
		}
		for ; credit > 0; credit-- {
			select {
			case i := <-places:
				opened++
				go func() {
					one := unauthenticatedClient{id: i, what: args[0], encrypted: i%2 == 1, address: args[1+i%2]}
					one.run()
					places <- i
				}()
			default:
			}
		}
	}
}

// unauthenticatedClient is one connection.
type unauthenticatedClient struct {
	id        int
	what      string
	encrypted bool
	address   string
}

func (s *unauthenticatedClient) run() {
	// Ten addresses, all different from those of the clients that have logged in.
	from := &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+s.id/2%10))}
	dialer := net.Dialer{LocalAddr: from, Timeout: 10 * time.Second, Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			// Their own memory, and room for the kernel's.
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 8<<10)
		})
	}}
	conn, err := dialer.Dial("tcp", s.address)
	if err != nil {
		time.Sleep(100 * time.Millisecond)
		return
	}
	defer conn.Close()
	what := s.what
	if what == "all of it" {
		what = []string{"random bytes", "slow bytes", "large frames"}[s.id/2%3]
	}
	switch what {
	case "random bytes":
		random := make([]byte, 200+rand.IntN(2000))
		for i := range random {
			random[i] = byte(rand.Uint32())
		}
		conn.Write(random)
	case "slow bytes":
		// A handshake, one byte per second.
		bytes := []byte{0, 0, 0, 26, 0, 17, 0, 1, 0, 0, 0, 1, 0, 4, 's', 'l', 'o', 'w', 0, 13}
		if s.encrypted {
			bytes = []byte{22, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3, 1, 2, 3, 4, 5, 6, 7, 8, 9}
		}
		for i := 0; ; i++ {
			if _, err := conn.Write(bytes[i%len(bytes):][:1]); err != nil {
				return
			}
			time.Sleep(time.Second)
		}
	case "large frames":
		// The first KB of a frame that is slightly larger than the broker accepts before authentication.
		frame := append([]byte{0, 1, 0, 1}, make([]byte, 1000)...)
		if !s.encrypted {
			conn.Write(frame)
			break
		}
		t := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		t.SetDeadline(time.Now().Add(20 * time.Second))
		if t.Handshake() == nil {
			t.Write(frame)
		}
		t.SetDeadline(time.Time{})
	}
	io.Copy(io.Discard, conn) // until the broker has had enough
}
