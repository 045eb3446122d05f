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
	program, err := buildTool(b.cache.Root, floorSource)
	if err != nil {
		return err
	}
	ports, err := peers.FreePorts(1)
	if err != nil {
		return err
	}
	b.addr = fmt.Sprintf("127.0.0.1:%d", ports[0])
	if b.toy, err = startFloor(program, b.addr, b.dir); err != nil {
		return err
	}
	b.pid = b.toy.Process.Pid
	return nil
}

const floorSource = "tests/bench/floor"

// buildTool builds a program of this tree.
func buildTool(root, source string) (program string, err error) {
	program = filepath.Join(root, "bin", filepath.Base(source)+"-tests")
	build := exec.Command("go", "build", "-o", program, "./"+source)
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w: %s", source, err, out)
	}
	return program, nil
}

func startFloor(program, addr, dir string, flags ...string) (*exec.Cmd, error) {
	toy := exec.Command(program, append(flags, dir, addr)...)
	toy.Stderr = os.Stderr
	toy.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return toy, toy.Start()
}

// openFloors starts the floors of a cluster, each of which has the others write what it gets with acks=all.
func (b *clusterBench) openFloors() error {
	program, err := buildTool(b.cache.Root, floorSource)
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
		toy, err := startFloor(program, addr, filepath.Join(b.dir, fmt.Sprint(i)), "-followers", strings.Join(others, ","))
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
