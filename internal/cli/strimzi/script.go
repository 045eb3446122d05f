package strimzi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

const (
	startScript     = "kafka_run.sh"
	livenessScript  = "kafka_liveness.sh"
	readinessScript = "kafka_readiness.sh"
	// apacheSuffix ends the names that deploy/strimzi/Containerfile gives to Strimzi's own scripts.
	apacheSuffix = ".apache"
	// enabledVariable selects Barnabas in an image that has both programs.
	enabledVariable = "BARNABAS_ENABLED"
)

// Script returns the path of the script of Strimzi that a command line stands for, or "". The pod sets no command, so its start
// script follows the entry point of our image. The flags of that entry point do not apply then: above all, nothing is imported.
func Script(commandLine []string) string {
	if slices.Contains([]string{startScript, livenessScript, readinessScript}, filepath.Base(commandLine[0])) {
		return commandLine[0]
	}
	if last := commandLine[len(commandLine)-1]; IsStart(last) && commandLine[1] == "start" {
		return last
	}
	return ""
}

// IsStart reports whether a script starts the node, as opposed to a probe.
func IsStart(script string) bool { return filepath.Base(script) == startScript }

// Begin does the work of a script up to the start of the node, and returns the configuration for [Pod.Run]. For a probe that
// succeeds it returns nil. If the pod is to run Apache Kafka, Strimzi's own script replaces this process.
func (p Pod) Begin(script string, stdout io.Writer) (*config.Config, error) {
	isApache, err := p.runsApache()
	switch {
	case err != nil:
		return nil, err
	case isApache:
		return nil, p.execApache(script, stdout)
	case IsStart(script):
		return p.prepare(stdout)
	case filepath.Base(script) == readinessScript:
		return nil, p.checkReady()
	}
	return nil, nil // the container ends with the node, so the node is alive; a long recovery must not be cut short
}

// hasApache reports whether the image has Apache Kafka too.
func (p Pod) hasApache() bool {
	_, err := os.Lstat(filepath.Join(p.Home, startScript+apacheSuffix))
	return !errors.Is(err, fs.ErrNotExist)
}

func (p Pod) runsApache() (bool, error) {
	switch value := p.getenv(enabledVariable); {
	case value == "":
		return p.hasApache(), nil
	case value == "true":
		return false, nil
	case value != "false":
		return false, fmt.Errorf("%s must be true or false, not %q", enabledVariable, value)
	case !p.hasApache():
		return false, fmt.Errorf("%s is false, but this image has no Apache Kafka", enabledVariable)
	}
	return true, nil
}

// execApache returns only with an error.
func (p Pod) execApache(script string, stdout io.Writer) error {
	if IsStart(script) {
		if err := p.checkNoStore(); err != nil {
			return err
		}
		if err := p.applyJournals(stdout); err != nil {
			return err
		}
	}
	own := script + apacheSuffix
	return fmt.Errorf("run %s: %w", own, syscall.Exec(own, []string{own}, p.Environ))
}

// checkNoStore keeps Apache Kafka away from the volumes of a cluster whose controllers are Barnabas. It would not find the metadata.
func (p Pod) checkNoStore() error {
	dirs, err := p.logDirs()
	for _, dir := range dirs {
		if raftstore.Exists(env.OS{}, filepath.Join(dir, raftstore.DirName)) {
			return fmt.Errorf("%s belongs to a cluster whose controllers are Barnabas, and Apache Kafka cannot read its metadata: "+
				"set spec.kafka.image to the image of Barnabas again", dir)
		}
	}
	return err
}

// applyJournals does what `barnabas cluster apply-journal` does. If Barnabas was killed before a rollback, for example at the end of the
// pod's grace period, Apache Kafka refuses to start on its volumes. An operator cannot run a command in a container that keeps failing.
func (p Pod) applyJournals(stdout io.Writer) error {
	dirs, err := p.logDirs()
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		// An error here means a new volume, or a broken one. Apache Kafka deals with both, and does not start if there is a journal after all.
		if hasJournal, _ := log.HasJournal(env.OS{}, dir); !hasJournal {
			continue
		}
		applied, err := log.ApplyJournal(context.Background(), env.OS{}, dir, slog.New(slog.NewTextHandler(stdout, nil)))
		if err != nil {
			return fmt.Errorf("cannot apply the journal of Barnabas: %w", err)
		}
		fmt.Fprintln(stdout, applied)
	}
	return nil
}

// logDirs returns log.dirs. The file is not loaded as a configuration, because it may have settings that only Apache Kafka accepts.
func (p Pod) logDirs() (dirs []string, err error) {
	properties, err := p.readProperties()
	for _, property := range properties {
		if property.Name == "log.dirs" {
			dirs = append(dirs, config.SplitCSV(property.Value)...)
		}
	}
	return dirs, err
}
