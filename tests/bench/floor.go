package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func (b *bench) openFloor() error {
	program, err := buildFloor(b.cache.Root)
	if err != nil {
		return err
	}
	ports, err := peers.FreePorts(1)
	if err != nil {
		return err
	}
	b.addr = fmt.Sprintf("127.0.0.1:%d", ports[0])
	if b.toy, err = startFloor(program, b.kind, b.addr, b.dir); err != nil {
		return err
	}
	b.pid = b.toy.Process.Pid
	return nil
}

func buildFloor(root string) (program string, err error) {
	program = filepath.Join(root, "bin", "floor-tests")
	build := exec.Command("go", "build", "-o", program, "./tests/bench/floor")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the floor: %w: %s", err, out)
	}
	return program, nil
}

// startFloor starts the floor with the settings that the brokers have.
func startFloor(program string, kind peers.Kind, addr, dir string, flags ...string) (*exec.Cmd, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	flags = append(flags, "-segment", strconv.Itoa(segmentBytes), "-retention", strconv.Itoa(retentionBytes),
		"-check", (retentionCheck + deleteDelay).String(), fmt.Sprintf("-warm=%t", kind == warmFloorKind), addr, dir)
	toy := exec.Command(program, flags...)
	toy.Stderr = os.Stderr
	toy.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return toy, toy.Start()
}

// openFloors starts three floors, each of which has the two others write what it gets with acks=all.
func (b *clusterBench) openFloors() error {
	program, err := buildFloor(b.cache.Root)
	if err != nil {
		return err
	}
	ports, err := peers.FreePorts(clusterSize)
	if err != nil {
		return err
	}
	var addrs []string
	for _, port := range ports {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port))
	}
	for i, addr := range addrs {
		others := slices.Delete(slices.Clone(addrs), i, i+1)
		toy, err := startFloor(program, b.kind, addr, filepath.Join(b.dir, fmt.Sprint(i)), "-followers", strings.Join(others, ","))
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
