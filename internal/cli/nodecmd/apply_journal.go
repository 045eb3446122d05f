package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/owner"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/spf13/cobra"
)

func applyJournalCommand(s cli.Streams) *cobra.Command {
	return &cobra.Command{
		Use: "apply-journal DIR...", Short: "copy the journal of a crashed broker into its logs, before a rollback",
		Long: `
Each DIR is one of the broker's log.dirs. After a kill or a power cut, acknowledged records can be in the journal alone,
and Apache Kafka does not start. The command recovers the logs as a start of Barnabas does, and removes the journal. It
needs no settings, no key and no other node. It changes nothing after a clean stop, and can be run again.
Run it as the broker's user or as root, while the broker is stopped.`,
		Args:        cli.ArgCount(1, -1),
		Annotations: map[string]string{cli.ParentCommand: "cluster"},
		RunE: func(_ *cobra.Command, dirs []string) error {
			ctx, stop := signalContext()
			defer stop()
			return applyJournals(ctx, dirs, s)
		},
	}
}

func applyJournals(ctx context.Context, dirs []string, s cli.Streams) error {
	for _, dir := range dirs {
		// A volume can belong to root although the broker's files in it do not.
		err := owner.SwitchToOwner(filepath.Join(dir, log.MetaPropertiesName))
		if errors.Is(err, fs.ErrNotExist) {
			err = owner.SwitchToOwner(dir)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // HasJournal reports what is missing
			return fmt.Errorf("%s: %w", dir, err)
		}
	}
	for _, dir := range dirs {
		if _, err := log.HasJournal(log.OS{}, dir); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	var errs []error
	for _, dir := range dirs {
		errs = append(errs, applyJournal(ctx, dir, s))
	}
	return errors.Join(errs...)
}

func applyJournal(ctx context.Context, dir string, s cli.Streams) error {
	hasJournal, err := log.HasJournal(log.OS{}, dir)
	if err != nil {
		return err
	}
	if !hasJournal {
		_, err := fmt.Fprintf(s.Stdout, "%s: there is no journal\n", dir)
		return err
	}
	applied, err := log.ApplyJournal(ctx, log.OS{}, dir, slog.New(slog.NewTextHandler(s.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(s.Stdout, applied)
	return err
}
