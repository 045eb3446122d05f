package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// The machine causes a part of the light application's latency: the kernel has to take a busy core away from another process, and a
// virtual machine can be paused. To measure that part, an echo server runs on the broker's core. The light application's process sends
// it as many messages as it sends records, at the same time.

// echoMessageBytes is about the size of a record of the light application.
const echoMessageBytes = 400

// startEchoServer starts the server in a process of its own. The caller must call stop.
func startEchoServer(ctx context.Context, core int) (addr string, stop func(), _ error) {
	cmd, err := clientCommand(ctx, inForegroundOf(core), clientJob{IsEchoServer: true})
	if err != nil {
		return "", nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return "", nil, err
	}
	if err := cmd.Start(); err != nil {
		return "", nil, err
	}
	stop = func() {
		_ = cmd.Process.Kill() // it exits by itself when its client has gone
		_ = cmd.Wait()
	}
	addr, err = bufio.NewReader(output).ReadString('\n')
	if err != nil {
		stop()
		return "", nil, fmt.Errorf("read the address of the echo server: %w", err)
	}
	return strings.TrimSpace(addr), stop, nil
}

// serveEcho prints its address, and then sends back all that its first client sends.
func serveEcho() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	fmt.Println(listener.Addr())
	conn, err := listener.Accept()
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = io.Copy(conn, conn)
	return err
}

// measureEcho returns the p99 of the round trips to an echo server while the function during runs. It sends at the pace of
// franzGoLoad.produce, and does not wait for a response before the next message. A pause therefore delays as many messages as records.
func measureEcho(conn net.Conn, during func()) (p99 time.Duration, _ error) {
	began := time.Now()
	var roundTrips []time.Duration
	var running sync.WaitGroup
	running.Go(func() {
		ticker := time.NewTicker(time.Millisecond)
		defer ticker.Stop()
		message := make([]byte, echoMessageBytes)
		for sent := 0; ; <-ticker.C {
			for due := int(time.Since(began).Seconds() * lightRate); sent < due; sent++ {
				binary.BigEndian.PutUint64(message, uint64(time.Since(began)))
				if _, err := conn.Write(message); err != nil {
					return
				}
			}
		}
	})
	running.Go(func() {
		message := make([]byte, echoMessageBytes)
		for {
			if _, err := io.ReadFull(conn, message); err != nil {
				return
			}
			roundTrips = append(roundTrips, time.Since(began)-time.Duration(binary.BigEndian.Uint64(message)))
		}
	})
	during()
	conn.Close()
	running.Wait()
	if len(roundTrips) == 0 {
		return 0, errors.New("the echo server has not responded")
	}
	slices.Sort(roundTrips)
	return roundTrips[len(roundTrips)*99/100], nil
}

// inForegroundOf is pinnedTo for a program that takes the core from any other one at once. With a normal priority, the echo server
// would wait up to 4 ms for the end of the broker's time slice, and that wait would pass for the machine's. A real-time priority
// needs root; without it, the echo server's figure is too high.
func inForegroundOf(core int) []string {
	realTime := []string{"chrt", "--fifo", "1"}
	if exec.Command(realTime[0], append(realTime[1:], "true")...).Run() != nil {
		return pinnedTo(core)
	}
	return append(pinnedTo(core), realTime...)
}
