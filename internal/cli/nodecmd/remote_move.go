package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/spf13/cobra"
)

func remoteMoveCommand(s cli.Streams) *cobra.Command {
	var execute bool
	cmd := &cobra.Command{
		Use: "move OLD.properties NEW.properties", Short: "copy the objects of a cluster to another store",
		Long: `
The two files are a node's settings before and after the move. The command copies what the new store lacks, and deletes
nothing. Run it while the cluster runs, stop the brokers, run it again, and start them with the new settings.
It ends by comparing the new store with the newest checkpoint, so it needs the cluster's encryption key.`,
		Args:        cli.ArgCount(2, 2),
		Annotations: map[string]string{cli.ParentCommand: "remote"},
		RunE: func(_ *cobra.Command, args []string) error {
			ctx, stop := signalContext()
			defer stop()
			source, err := openStoreOf(ctx, args[0])
			if err != nil {
				return err
			}
			target, err := openStoreOf(ctx, args[1])
			if err != nil {
				return err
			}
			from, to := source.settings, target.settings
			if from.RemoteStorageURL == to.RemoteStorageURL && from.RemoteEndpoint == to.RemoteEndpoint {
				return fmt.Errorf("both files name the same store: change %s in %s", config.RemoteURLKey, args[1])
			}
			move, err := tiering.CopyStore(ctx, source.store, target.store, source.keys, to.RemoteCopyThreads, execute)
			if err != nil {
				text := config.HideURLSecrets(err.Error())
				if move != nil {
					text += "; the command can be run again"
				}
				return errors.New(text)
			}
			amount := ops.FormatCount(int(move.Objects.Load()), "object") + " with " + ops.FormatSize(move.Bytes.Load())
			if lacking := move.Lacking.Load(); lacking > 0 {
				fmt.Fprintf(s.Stderr, "warning: neither store has %s that the cluster needs; see `barnabas remote status`\n",
					ops.FormatCount(int(lacking), "object"))
			}
			if move.LacksSnapshot {
				fmt.Fprintln(s.Stderr, "warning: all checkpoints in the old store are damaged or missing, so the copy cannot be checked, "+
					"and no cluster can be restored from it; run the command again when the cluster has written a new one")
			}
			if execute {
				fmt.Fprintln(s.Stdout, "copied", amount)
				return nil
			}
			fmt.Fprintln(s.Stdout, "would copy", amount)
			fmt.Fprintln(s.Stderr, cli.PreviewNote)
			return nil
		},
	}
	cmd.Flags().BoolVarP(&execute, "execute", "x", false, cli.ExecuteUsage)
	return cmd
}

// nodeStore is the object store of a node.
type nodeStore struct {
	store    objectstore.Store
	keys     *keys.Source // nil if the node has none
	settings *config.Broker
}

// openStoreOf returns the object store that a node's file names.
func openStoreOf(ctx context.Context, file string) (s nodeStore, _ error) {
	c, err := config.Load(config.Options{File: file, Environ: os.Environ(), SecureListeners: true})
	if err != nil {
		return s, err
	}
	s.settings = c.Broker()
	if s.settings.RemoteStorageURL == "" {
		return s, fmt.Errorf("%s names no object store: set %s", file, config.RemoteURLKey)
	}
	s.store, s.keys, err = node.OpenStoreForCommand(ctx, c, s3store.Open)
	return s, err
}
