//go:build peers

package faults

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// rotateKeys replaces the operator's key and the keys of the topics, as docs/guides/encryption.md says. It kills nodes after each
// step, and during those that take time.
func rotateKeys(r *run, n *cluster.Node) (func() error, error) {
	kill := func(nodes ...*cluster.Node) error {
		for _, n := range nodes {
			n.Kill()
		}
		if err := r.c.StartNodes(nodes...); err != nil {
			return err
		}
		return r.c.WaitForReplicas()
	}
	interrupt := func(args ...string) error {
		controller, err := r.c.Controller()
		if err != nil {
			return err
		}
		done := make(chan error)
		go func() { done <- r.untilDone(args...) }()
		r.pause(0, 100*time.Millisecond)
		return errors.Join(kill(controller), <-done)
	}
	for _, step := range []func() error{
		func() error { _, err := keys.AddToFile(r.c.KeyFile()); return err },
		func() error { return kill(n) },
		func() error { return interrupt("key", "rotate", "--execute") },
		func() error { return kill(n) },
		func() error { return discardOldKeys(r.c.KeyFile()) },
		func() error { return kill(r.c.Nodes()...) },
		func() error { return interrupt("key", "rotate", "--execute", "--topic", "compacted") },
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	for _, l := range r.ledgers {
		for topic := range l.Topics() {
			if err := r.untilDone("key", "rotate", "--execute", "--topic", topic); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// untilDone repeats a command of barnabas until it succeeds.
func (r *run) untilDone(args ...string) error {
	return r.c.WaitFor("a command", func(ctx context.Context) error { return r.c.Command(ctx, args...) })
}

func discardOldKeys(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	first, _, _ := bytes.Cut(text, []byte("\n"))
	return os.WriteFile(path, first, 0o600)
}

// leaveTraces puts the marker into the places that the load does not reach: a password in the metadata, and a backup.
func (r *run) leaveTraces(topics map[string]int) error {
	if err := r.untilDone("config", "set", "broker", "1", "listener.name.unused.ssl.key.password="+cluster.Marker); err != nil {
		return err
	}
	args := []string{"backup", filepath.Join(r.Dir, "backup"), "--key-file", r.c.KeyFile(), "--timeout", cluster.WaitTimeout.String()}
	for topic := range topics {
		args = append(args, topic)
	}
	r.c.Logf("   %d topics are saved in a backup", len(topics))
	return r.c.Command(context.Background(), args...)
}
