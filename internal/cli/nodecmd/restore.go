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
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/spf13/cobra"
)

// maxFallback is how far a restore goes back by itself, to a metadata snapshot that is complete.
const maxFallback = time.Hour

type restoreFlags struct {
	configFlags
	execute, takeOver, acceptMissing, readOnly bool
	before                                     string
}

func restoreCommand(s cli.Streams) *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use: "restore [server.properties]", Short: "bring a cluster back from its object store, after all its disks are lost",
		Long: `
Run it for one stopped controller with empty data directories. Then start all nodes, with the ids that they had and
with empty directories. It takes the newest checkpoint whose objects are all in the store. Without --execute, the command
only shows what the store has, and is safe beside a running cluster. So is a drill with --read-only.`,
		Args:        cli.ArgCount(0, 1),
		Annotations: map[string]string{cli.ParentCommand: "cluster"},
		RunE: func(_ *cobra.Command, args []string) error {
			options := f.options(args)
			options.Environ, options.SecureListeners = os.Environ(), true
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
	cmd.Flags().BoolVarP(&f.execute, "execute", "x", false, cli.ExecuteUsage)
	cmd.Flags().BoolVar(&f.takeOver, "take-over", false, "restore although the store's cluster may still run; it copies nothing afterwards")
	cmd.Flags().BoolVar(&f.acceptMissing, "accept-missing", false, "take the newest checkpoint, although the store lacks some of its objects")
	cmd.Flags().BoolVar(&f.readOnly, "read-only", false, "for a drill: the new cluster reads the store, and never takes or changes it")
	cmd.Flags().StringVar(&f.before, "before", "", "take a checkpoint from before a `TIME` such as 2026-12-28T14:30:00Z, as after a deletion by mistake")
	cmd.MarkFlagsMutuallyExclusive("read-only", "take-over")
	return cmd
}

func (f *restoreFlags) run(ctx context.Context, c *config.Config, s cli.Streams) error {
	r, err := node.NewRestore(ctx, c, s3store.Open)
	if err != nil {
		return err
	}
	r.AcceptMissing = f.acceptMissing
	if f.before != "" {
		if r.Before, err = time.Parse(time.RFC3339, f.before); err != nil {
			return fmt.Errorf("--before needs a time such as 2026-12-28T14:30:00Z, not %q", f.before)
		}
	}
	contents, err := r.Inspect(ctx)
	if err != nil {
		return err
	}
	writeContents(s.Stdout, contents)
	if !f.execute { // the download would delay the restore
		writeLoweredGroups(ctx, s.Stdout, r, contents)
	}
	expiry, err := r.FindExpiryByFile(ctx, contents)
	if err != nil {
		return err
	}
	obstacles := []error{r.CheckEmpty()}
	if len(expiry) > 0 {
		cli.WriteDropped(s.Stdout, "\nThe retention in this file would drop", expiry)
		obstacles = append(obstacles, errors.New("the retention in this file would drop records that the old cluster has kept: "+
			"give log.retention.ms and log.retention.bytes their old values, or -1, in the files of all nodes"))
	}
	mayDisplace := f.takeOver || f.readOnly
	if left := tiering.SilentCheckpoints*c.Broker().RemoteCheckpointInterval - time.Since(contents.Newest); left > 0 && !mayDisplace {
		obstacles = append(obstacles, fmt.Errorf("the cluster may still run: stop it and wait %v, or add --take-over", left.Round(time.Second)))
	}
	if contents.IsUnstarted && !mayDisplace {
		obstacles = append(obstacles, errors.New("a restore has been made, and its cluster has not started: start that node, and this one with empty directories. "+
			"If that restore was interrupted or its disk is lost, add --take-over"))
	}
	if contents.IsDisputed && !mayDisplace {
		obstacles = append(obstacles, errors.New("two clusters from the same disks have written checkpoints, and both may still run: "+
			"check that this one is right, or choose another with --before; then add --take-over"))
	}
	if contents.IncompleteTime.Sub(contents.Time) > maxFallback {
		obstacles = append(obstacles, fmt.Errorf("the newest complete checkpoint is much older than the others: put the objects back, "+
			"add --accept-missing, or choose it with %s", suggest.Command("--before %s", formatTime(contents.Time.Add(time.Second))).Bare()))
	}
	if len(contents.Missing) > 0 && !f.acceptMissing {
		obstacles = append(obstacles, errors.New("objects are missing: put them back, or add --accept-missing"))
	}
	if err := errors.Join(obstacles...); err != nil {
		return fmt.Errorf("nothing was changed:\n%w", err)
	}
	if !f.execute {
		fmt.Fprintln(s.Stderr, cli.PreviewNote)
		return nil
	}
	if err := owner.SwitchToOwner(c.Broker().MetadataLogDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var restored *tiering.Contents
	if f.readOnly {
		restored, err = r.ExecuteReadOnly(ctx, contents)
	} else {
		restored, err = r.Execute(ctx)
	}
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
	fmt.Fprintf(w, "cluster %s, as of %s (%v ago)\n", image.ClusterID(), formatTime(c.Time), time.Since(c.Time).Round(time.Second))
	fmt.Fprintf(w, "the store has checkpoints from %s to %s\n", formatTime(c.Oldest), formatTime(c.Newest))
	if c.Incomplete != "" {
		fmt.Fprintf(w, "NEWER checkpoints need objects that the store lacks, such as %s; --accept-missing takes the newest\n", c.Incomplete)
	}
	fmt.Fprintln(w)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC\tPARTITIONS WITH COPIES\tBYTES\tCOMES BACK")
	brokers := map[int32]bool{}
	for t := range image.Topics() {
		var size int64
		var times []int64
		for n, p := range t.Partitions {
			if l := image.RemoteLog(metadata.PartitionID{TopicID: t.ID, Partition: int32(n)}); len(l.Objects) > 0 {
				size, times = size+l.Size(), append(times, l.CompleteMs)
			}
			for _, id := range p.Replicas {
				brokers[id] = true
			}
		}
		bound := describeBound(times, c.Missing[t.Name])
		if c.Purged[t.Name] {
			bound = "PURGED: it was deleted later, and its objects are gone"
		}
		fmt.Fprintf(table, "%s\t%d of %d\t%d\t%s\n", t.Name, len(times), len(t.Partitions), size, bound)
	}
	_ = table.Flush()
	cli.WriteDropped(w, "\nLOST are", c.Lost)
	fmt.Fprintf(w, "\nSettings, quotas and ACLs (%d) come back", len(slices.Collect(image.ACLs())))
	if image.OperatorKey() == "" {
		fmt.Fprintln(w, ".\nThe cluster had no key, so its users, tokens, and passwords in dynamic settings are MISSING.")
	} else {
		fmt.Fprintf(w, ", and so do the credentials of users (%d).\n", len(slices.Collect(image.ScramCredentials())))
	}
	fmt.Fprintln(w, "Committed offsets and share groups are lowered to what is there, and open transactions are aborted.")
	fmt.Fprintln(w, "All running consumers must stop, or they can skip new records.")
	fmt.Fprintf(w, "Except in a drill with one node, the brokers need the ids %v.\n", slices.Sorted(maps.Keys(brokers)))
}

func writeLoweredGroups(ctx context.Context, w io.Writer, r *node.Restore, c *tiering.Contents) {
	groups, err := r.FindLoweredGroups(ctx, c)
	if err != nil {
		fmt.Fprintf(w, "warning: it is not known which groups are lowered: %v\n", err)
	}
	for _, group := range groups {
		fmt.Fprintf(w, "The group %q is beyond the restored end of a partition, and is lowered to it.\n", group)
	}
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
	return "complete up to " + formatTime(time.UnixMilli(slices.Min(times)))
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
