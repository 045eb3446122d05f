package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// Volume runs the commands for a stopped node, in an init container. That container runs at each start of its pod, for as long
// as the values ask for it. So each step must do nothing the second time, also on a volume that has been replaced since.
type Volume struct {
	NodeID      int32
	MetadataDir string  // metadata.log.dir
	Marker      string  // a file on the volume that says that the step has seen it
	Voters      []int32 // sorted

	// InCluster asks a voter whether it belongs to a cluster. It fails while that node does not run.
	InCluster func(ctx context.Context, id int32) (bool, error)
	Run       Runner
	Out       io.Writer
}

// Restore runs `cluster restore` with the flags, on the first voter, if no voter belongs to a cluster. The other nodes start
// empty and wait for it, because only the first voter would create a cluster.
func (v Volume) Restore(ctx context.Context, flags []string) error {
	isMarked, err := v.isMarked()
	if err != nil {
		return err
	}
	if raftstore.Exists(env.OS{}, v.storeDir()) {
		if !isMarked {
			return errors.New("this volume has data from before restore.enabled, and a restore overwrites nothing: " +
				"turn restore.enabled off, or run helm uninstall and delete all volume claims")
		}
		return nil
	}
	if err := v.mark(); err != nil {
		return err
	}
	if len(v.Voters) > 0 && v.NodeID != v.Voters[0] {
		return nil
	}
	exists, err := v.clusterExists(ctx)
	if err != nil || exists {
		return err
	}
	return v.Run(v.Out, append([]string{"cluster", "restore", "--env", "--execute"}, flags...)...)
}

// Recover runs `cluster recover` once: the chosen node keeps its metadata, and the others rejoin. If chosen is negative, it
// shows the node's metadata, and keeps the node from starting until ctx ends.
func (v Volume) Recover(ctx context.Context, chosen int32) error {
	isMarked, err := v.isMarked()
	if err != nil {
		return err
	}
	if isMarked {
		_, err := fmt.Fprintln(v.Out, "this recovery is done; a further one needs another recover.name")
		return err
	}
	hasMetadata, err := v.hasMetadata()
	if err != nil {
		return err
	}
	command := []string{"cluster", "recover", v.MetadataDir}
	switch {
	case chosen < 0:
		return v.show(ctx, hasMetadata, command)
	case chosen == v.NodeID && hasMetadata:
		// The other voters wait for this node. One that runs has skipped its step, and would go on as a second cluster.
		err = v.await(ctx, "the other voters to stop: delete their pods, or remove the section recover", func() bool {
			exists, _ := v.askOthers(ctx)
			return !exists
		})
		if err == nil {
			err = v.Run(v.Out, append(command, "--execute")...)
		}
	case chosen == v.NodeID:
		// Either the choice is wrong and no other node starts, or the volume was lost after the recovery.
		fmt.Fprintln(v.Out, "this node has no metadata: unless the cluster has been recovered, set another recover.node")
		_, err = v.clusterExists(ctx)
	default:
		// The node gives its metadata up only when the chosen one has proved to have some.
		err = v.await(ctx, fmt.Sprintf("node %d, which is to be recovered", chosen), func() bool {
			inCluster, err := v.InCluster(ctx, chosen)
			return err == nil && inCluster
		})
		if err == nil && hasMetadata {
			err = v.Run(v.Out, append(command, "--rejoin", "--execute")...)
		}
	}
	if err != nil {
		return err
	}
	return v.mark()
}

func (v Volume) show(ctx context.Context, hasMetadata bool, command []string) error {
	if !hasMetadata {
		fmt.Fprintf(v.Out, "node %d has no metadata\n", v.NodeID)
	} else if err := v.Run(v.Out, command...); err != nil {
		return err
	}
	fmt.Fprintln(v.Out, "waiting for the value recover.node")
	<-ctx.Done()
	return ctx.Err()
}

// clusterExists waits until another voter belongs to a cluster, or all of them have reported that they do not.
func (v Volume) clusterExists(ctx context.Context) (exists bool, err error) {
	err = v.await(ctx, "the other voters to respond", func() bool {
		var haveAllResponded bool
		exists, haveAllResponded = v.askOthers(ctx)
		return exists || haveAllResponded
	})
	if exists {
		fmt.Fprintln(v.Out, "the cluster exists, and this node joins it")
	}
	return exists, err
}

// askOthers asks each other voter once whether it belongs to a cluster.
func (v Volume) askOthers(ctx context.Context) (exists, haveAllResponded bool) {
	haveAllResponded = true
	for _, id := range v.Voters {
		if id == v.NodeID {
			continue
		}
		inCluster, err := v.InCluster(ctx, id)
		exists = exists || (err == nil && inCluster)
		haveAllResponded = haveAllResponded && err == nil
	}
	return exists, haveAllResponded
}

func (v Volume) await(ctx context.Context, what string, isDone func() bool) error {
	backoff := pace.Backoff{First: 50 * time.Millisecond, Max: 2 * time.Second}
	for failures := 1; !isDone(); failures++ {
		if failures%30 == 1 {
			fmt.Fprintln(v.Out, "waiting for", what)
		}
		if err := pace.Sleep(ctx, backoff.After(failures)); err != nil {
			return err
		}
	}
	return nil
}

func (v Volume) storeDir() string { return filepath.Join(v.MetadataDir, raftstore.DirName) }

// hasMetadata is false for an empty volume, also if a node has waited on it for its cluster.
func (v Volume) hasMetadata() (bool, error) {
	if !raftstore.Exists(env.OS{}, v.storeDir()) {
		return false, nil
	}
	store, err := raftstore.OpenStopped(v.storeDir())
	if errors.Is(err, raftstore.ErrNotMember) {
		return false, nil
	}
	if raftstore.IsDamage(err) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return true, store.Close()
}

func (v Volume) isMarked() (bool, error) {
	_, err := os.Stat(v.Marker)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (v Volume) mark() error {
	if err := os.WriteFile(v.Marker, nil, 0o640); err != nil {
		return err
	}
	return platform.SyncDir(filepath.Dir(v.Marker))
}
