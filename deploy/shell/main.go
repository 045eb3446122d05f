// Command shell is the shell of the image's second tag, which programs that test with containers
// expect: a bash written in Go, with the few commands that their start-up scripts and a look
// around need. It is static, and called by the name of what it is to be.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mvdan.cc/sh/moreinterp/coreutils"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"
)

// stopTimeout is how long a program has to exit after the shell gets a stop signal.
const stopTimeout = 30 * time.Second

// copyTimeout is how long the copy of a script into the container may take.
const copyTimeout = 3 * time.Second

func main() {
	// The shell is often the first process of a container: who stops that means the broker.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	err := run(ctx, filepath.Base(os.Args[0]), os.Args[1:])
	if ctx.Err() != nil { // the shell got a stop signal, and passed it on
		os.Exit(128 + int(syscall.SIGTERM))
	}
	var status interp.ExitStatus
	if errors.As(err, &status) {
		os.Exit(int(status))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run is the shell, or another command if name is not that of a shell.
func run(ctx context.Context, name string, args []string) error {
	script, source, params := "", name, []string(nil)
	switch {
	case name != "sh" && name != "bash":
		script, params = name+` "$@"`, args
	case len(args) > 1 && strings.HasPrefix(args[0], "-") && strings.HasSuffix(args[0], "c"): // -c, -ec, -lc
		script = args[1]
		if len(args) > 2 {
			source, params = args[2], args[3:] // $0 and the rest
		}
	case len(args) > 0:
		content, err := os.ReadFile(args[0])
		if err != nil {
			return err
		}
		script, source, params = string(content), args[0], args[1:]
	}
	runner, err := interp.New(
		interp.StdIO(os.Stdin, os.Stdout, os.Stderr), interp.Params(append([]string{"--"}, params...)...),
		interp.ExecHandlers(awaitCopy, commands, coreutils.ExecHandler,
			func(interp.ExecHandlerFunc) interp.ExecHandlerFunc { return interp.DefaultExecHandler(stopTimeout) }),
	)
	if err != nil {
		return err
	}
	parser := syntax.NewParser()
	if script == "" && source == name { // commands from the standard input
		for statements, err := range parser.InteractiveSeq(os.Stdin) {
			if err != nil {
				return err
			}
			for _, s := range statements {
				err := runner.Run(ctx, s)
				if runner.Exited() {
					return err
				}
			}
		}
		return nil
	}
	program, err := parser.Parse(strings.NewReader(script), source)
	if err != nil {
		return err
	}
	return runner.Run(ctx, program)
}

// awaitCopy gives a program that is named by its absolute path a few seconds to become executable. Testcontainers runs its start script
// as soon as the file exists, and Podman sets the mode of a file only after it has written it.
func awaitCopy(next interp.ExecHandlerFunc) interp.ExecHandlerFunc {
	return func(ctx context.Context, args []string) error {
		deadline := time.Now().Add(copyTimeout)
		for lacksExecuteBits(args[0]) && time.Now().Before(deadline) {
			time.Sleep(10 * time.Millisecond)
		}
		return next(ctx, args)
	}
}

func lacksExecuteBits(path string) bool {
	if !filepath.IsAbs(path) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && info.Mode()&0o111 == 0
}
