//go:build long

package interop

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// javaClient is a running NewClient.java.
type javaClient struct {
	*exec.Cmd
	in      io.WriteCloser
	out     *bufio.Scanner
	logPath string // what it logs
}

func (s *comparison) java(name, level, command, address string) (*javaClient, error) {
	c := &javaClient{logPath: filepath.Join(s.dir, name+".log")}
	c.Cmd = exec.CommandContext(s.t.Context(), "java", "-Xmx512m", "-XX:+UseSerialGC",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel="+level, "-Djava.io.tmpdir="+s.dir,
		"-cp", s.classPath, "NewClient", command, address)
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := os.Create(c.logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	c.Stderr = log
	if c.in, err = c.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.out = bufio.NewScanner(out)
	s.t.Cleanup(func() { _ = c.Wait() }) // the end of the context kills a client that still runs
	return c, c.Start()
}

// rest reads all lines that are left and waits for the end.
func (c *javaClient) rest() (lines []string, err error) {
	for c.out.Scan() {
		lines = append(lines, c.out.Text())
	}
	return lines, c.Wait()
}
