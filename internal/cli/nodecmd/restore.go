package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/owner"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/spf13/cobra"
)

// silentCheckpoints is how many metadata snapshots a cluster must have missed before a restore takes it for dead.
const silentCheckpoints = 3

type restoreFlags struct {
	configFlags
	execute, takeOver, acceptMissing bool
}

func restoreCommand(s cli.Streams) *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use: "restore [server.properties]", Short: "bring a cluster back from its object store, after all its disks are lost",
		Long: `
Run it for one stopped controller with empty data directories. Then start all nodes, with the ids that they had and
with empty directories. Without --execute, the command only shows what the store has, and is safe beside a running cluster.`,
		Args:        cli.ArgCount(0, 1),
		Annotations: map[string]string{cli.ParentCommand: "cluster"},
		RunE: func(_ *cobra.Command, args []string) error {
			options := f.options(args)
			options.Environ, options.SecureListeners = os.Environ(), true
			if options.MapEnvironment {
				applyContainerDefaults(&options)
			}
			c, err := config.Load(options)
			if err != nil {
				return err
			}
			ctx, stop := signalContext()
			defer stop()
			return f.run(ctx, c, s)
		},
	}
	f.addTo(cmd.Flags())
	cmd.Flags().BoolVarP(&f.execute, "execute", "x", false, "make the change; without it the command only shows what it would do")
	cmd.Flags().BoolVar(&f.takeOver, "take-over", false, "restore although the store's cluster may still run; it copies nothing afterwards")
	cmd.Flags().BoolVar(&f.acceptMissing, "accept-missing", false, "restore although the store has lost objects")
	return cmd
}

func (f *restoreFlags) run(ctx context.Context, c *config.Config, s cli.Streams) error {
	r, err := node.NewRestore(ctx, c)
	if err != nil {
		return err
	}
	contents, err := r.Inspect(ctx)
	if err != nil {
		return err
	}
	writeContents(s.Stdout, contents)
	obstacles := []error{r.CheckEmpty()}
	if left := silentCheckpoints*c.Broker().RemoteCheckpointInterval - time.Since(contents.Time); left > 0 && !f.takeOver {
		obstacles = append(obstacles, fmt.Errorf("the cluster may still run: stop it and wait %v, or add --take-over", left.Round(time.Second)))
	}
	if len(contents.Image.Brokers()) == 0 && !f.takeOver {
		obstacles = append(obstacles, errors.New("a restore has been made, and its cluster has not started: start that node, and this one with empty directories. "+
			"If that restore was interrupted or its disk is lost, add --take-over"))
	}
	if len(contents.Missing) > 0 && !f.acceptMissing {
		obstacles = append(obstacles, errors.New("objects are missing: put them back, or add --accept-missing"))
	}
	if err := errors.Join(obstacles...); err != nil {
		return fmt.Errorf("nothing was changed:\n%w", err)
	}
	if !f.execute {
		fmt.Fprintln(s.Stderr, "nothing was changed: add --execute to apply")
		return nil
	}
	if err := owner.SwitchToOwner(c.Broker().MetadataLogDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	restored, err := r.Execute(ctx)
	if err != nil {
		return fmt.Errorf("%w; the command can be run again", err)
	}
	if !restored.Time.Equal(contents.Time) || !maps.EqualFunc(restored.Missing, contents.Missing, slices.Equal) {
		fmt.Fprintln(s.Stdout, "\nThe store has changed since. This was restored:")
		writeContents(s.Stdout, restored)
	}
	_, err = fmt.Fprintf(s.Stdout, "\nRestored as cluster %s. Start this node, and all others with empty directories.\n", restored.Image.ClusterID())
	return err
}

func writeContents(w io.Writer, c *tiering.Contents) {
	image := c.Image
	fmt.Fprintf(w, "cluster %s, as of %s (%v ago)\n\n", image.ClusterID(), c.Time.UTC().Format(time.RFC3339), time.Since(c.Time).Round(time.Second))
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC\tPARTITIONS WITH COPIES\tBYTES\tCOMES BACK")
	brokers := map[int32]bool{}
	for t := range image.Topics() {
		var size int64
		var times []int64
		for n, p := range t.Partitions {
			if l := image.RemoteLog(metadata.PartitionID{TopicID: t.ID, Partition: int32(n)}); len(l.Segments) > 0 {
				size, times = size+l.Size, append(times, l.Segments[len(l.Segments)-1].CompleteMs)
			}
			for _, id := range p.Replicas {
				brokers[id] = true
			}
		}
		fmt.Fprintf(table, "%s\t%d of %d\t%d\t%s\n", t.Name, len(times), len(t.Partitions), size, describeBound(times, c.Missing[t.Name]))
	}
	table.Flush()
	fmt.Fprintf(w, "\nSettings, quotas and ACLs (%d) come back", len(slices.Collect(image.ACLs())))
	if image.OperatorKey() == "" {
		fmt.Fprintln(w, ".\nThe cluster had no key, so its users, tokens, and passwords in dynamic settings are MISSING.")
	} else {
		fmt.Fprintf(w, ", and so do the credentials of users (%d).\n", len(slices.Collect(image.ScramCredentials())))
	}
	fmt.Fprintf(w, "Committed offsets are lowered to what is there, and open transactions are aborted.\nThe brokers need the ids %v.\n", slices.Sorted(maps.Keys(brokers)))
}

// describeBound says what a topic gets back, from the times up to which the remote logs of its partitions are complete.
func describeBound(times []int64, missing []string) string {
	switch {
	case len(missing) > 0:
		return fmt.Sprintf("IN PART: the store lacks %s and %d more", missing[0], len(missing)-1)
	case len(times) == 0:
		return "EMPTY"
	case slices.Min(times) == 0:
		return "IN PART: its first copy had not caught up"
	}
	return "complete up to " + time.UnixMilli(slices.Min(times)).UTC().Format(time.RFC3339)
}
