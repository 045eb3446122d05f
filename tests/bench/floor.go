package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func (b *bench) openFloor() error {
	program, err := b.cache.Program(floorSource)
	if err != nil {
		return err
	}
	ports, err := peers.FreePorts(1)
	if err != nil {
		return err
	}
	b.addr = fmt.Sprintf("127.0.0.1:%d", ports[0])
	if b.toy, err = startFloor([]string{program}, b.addr, b.dir); err != nil {
		return err
	}
	b.pid = b.toy.Process.Pid
	return nil
}

const floorSource = "tests/bench/floor"

func startFloor(command []string, addr, dir string, flags ...string) (*exec.Cmd, error) {
	toy := exec.Command(command[0], slices.Concat(command[1:], flags, []string{dir, addr})...)
	toy.Stderr = os.Stderr
	toy.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return toy, toy.Start()
}

// openFloors starts the floors of a cluster, each of which has the others write what it gets with acks=all.
func (b *clusterBench) openFloors() error {
	program, err := b.cache.Program(floorSource)
	if err != nil {
		return err
	}
	command, err := b.withSyncDelay(program)
	if err != nil {
		return err
	}
	ports, err := peers.FreePorts(b.size)
	if err != nil {
		return err
	}
	var addrs []string
	for _, port := range ports {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port))
	}
	for i, addr := range addrs {
		others := slices.Delete(slices.Clone(addrs), i, i+1)
		toy, err := startFloor(command, addr, filepath.Join(b.dir, fmt.Sprint(i)), "-followers", strings.Join(others, ","))
		if err != nil {
			return err
		}
		b.floors = append(b.floors, toy)
		b.brokers = append(b.brokers, &peers.Broker{Process: &peers.Process{Pid: toy.Process.Pid}, Addr: addr})
		if err := waitForPort(addr); err != nil {
			return err
		}
	}
	return nil
}

func closeFloors(floors []*exec.Cmd) {
	for _, toy := range floors {
		toy.Process.Kill()
		toy.Wait()
	}
}
