package brokertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// Reset replaces the brokers by empty ones on the same ports: without topics, groups, dynamic settings, rules and the
// effects of events, and with the system's time. Clients lose their connections and have to connect again.
func (b *Broker) Reset() {
	if b.t != nil {
		b.t.Helper()
	}
	b.failOnError(b.reset())
}

// reset implements Reset. It can be called again after an error.
func (c *cluster) reset() error {
	c.changing.Lock()
	defer c.changing.Unlock()
	var dirs []string
	for _, b := range c.brokers {
		metadataDir, err := node.MetadataDir(env.OS{}, inspect.Broker(b).Config())
		if err != nil {
			return err
		}
		dirs = append(append(dirs, inspect.Broker(b).Config().Broker().LogDirs...), metadataDir)
	}
	for _, dir := range dirs {
		if !isBelow(c.dir.path, dir) && (c.t == nil || !isBelow(filepath.Dir(c.t.TempDir()), dir)) { // all results of t.TempDir have the same parent
			return fmt.Errorf("%s is not a directory of the test, so a reset does not empty it", dir)
		}
	}
	c.rules.removeAll()
	c.recorder.clear()
	if err := c.forEachBroker((*Broker).stopKeepingConfig); err != nil {
		return err
	}
	for _, b := range c.brokers {
		b.lagging.Store(false)
		b.disk.full.Store(false)
	}
	c.clock.Store(new(clock.Clock))
	var errs []error
	for _, dir := range slices.Compact(dirs) {
		errs = append(errs, removeContents(dir))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return c.startAll((*Broker).resume)
}

// removeContents removes everything in a directory, without following symbolic links. It takes half of the system calls
// of os.RemoveAll, which first tries to remove each directory in two other ways.
func removeContents(dir string) error {
	entries, err := os.ReadDir(dir)
	errs := []error{err}
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		if entry.IsDir() {
			errs = append(errs, removeContents(path))
		}
		errs = append(errs, os.Remove(path))
	}
	return errors.Join(errs...)
}

func isBelow(parent, dir string) bool {
	inside, err := filepath.Rel(parent, dir)
	return err == nil && filepath.IsLocal(inside)
}
