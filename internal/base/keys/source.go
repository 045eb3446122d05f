package keys

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// commandTimeout is how long the command of a source may run.
const commandTimeout = 20 * time.Second

// Source reads the operator's keys from a file or from the output of a command. A nil Source has no keys.
type Source struct {
	file    string
	command []string

	reading sync.Mutex // one command runs at a time
	known   atomic.Pointer[Ring]
}

// OpenSource reads the keys of a file or a command. The command is a program and its arguments, separated by spaces, and
// prints what a file would hold. If both are empty, the result is nil.
func OpenSource(ctx context.Context, file, command string) (*Source, error) {
	s := &Source{file: file, command: strings.Fields(command)}
	switch {
	case file == "" && len(s.command) == 0:
		return nil, nil
	case file != "" && len(s.command) > 0:
		return nil, errors.New("the key comes from a file or from a command, not from both")
	case strings.ContainsAny(command, "\"'`|&;<>$"), len(s.command) > 0 && strings.Contains(s.command[0], "="):
		return nil, errors.New("the key command runs without a shell: put quotes, variables and pipes into a script, and name that")
	}
	if _, err := s.Read(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

// Known returns the keys of the last [Source.Read], followed by those that only earlier calls have found. So a running node
// survives a file that was changed too early. It does no I/O.
func (s *Source) Known() Ring {
	if s == nil || s.known.Load() == nil {
		return nil
	}
	return *s.known.Load()
}

// Read returns the keys that the file or the command has now, which a restart would find. It fails if there are none.
func (s *Source) Read(ctx context.Context) (ring Ring, err error) {
	if s == nil {
		return nil, errors.New("it has neither barnabas.encryption.key.file nor barnabas.encryption.key.command")
	}
	s.reading.Lock()
	defer s.reading.Unlock()
	if s.file != "" {
		ring, err = ReadFile(s.file)
	} else {
		ring, err = s.runCommand(ctx)
	}
	if err != nil {
		return nil, err
	}
	known := slices.Clone(ring)
	for _, k := range s.Known() {
		if _, ok := ring.Find(k.id); !ok {
			known = append(known, k)
		}
	}
	s.known.Store(&known)
	return ring, nil
}

// runCommand drops what the command writes to its standard error, which may hold secrets.
func (s *Source) runCommand(ctx context.Context) (Ring, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var out boundedOutput
	cmd := exec.CommandContext(ctx, s.command[0], s.command[1:]...)
	cmd.Stdout, cmd.WaitDelay = &out, time.Second
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, fmt.Errorf("key command %s: %w (run it by hand to see its messages)", s.command[0], err)
	}
	ring, err := parseRing(out.text.Bytes())
	if err != nil {
		return nil, fmt.Errorf("output of the key command %s: %w", s.command[0], err)
	}
	return ring, nil
}

// boundedOutput drops all bytes that follow the first one beyond maxRingBytes.
type boundedOutput struct{ text bytes.Buffer }

func (o *boundedOutput) Write(b []byte) (int, error) {
	o.text.Write(b[:min(len(b), maxRingBytes+1-o.text.Len())])
	return len(b), nil
}
