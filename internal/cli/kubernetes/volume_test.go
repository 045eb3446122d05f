package kubernetes

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestStepsOnAVolumeRunOnceAndOnlyIfSafe(t *testing.T) {
	restore := func(ctx context.Context, v Volume) error { return v.Restore(ctx, []string{"--take-over"}) }
	recoverOn := func(chosen int32) func(context.Context, Volume) error {
		return func(ctx context.Context, v Volume) error { return v.Recover(ctx, chosen) }
	}
	const waits = "context canceled"
	for _, c := range []struct {
		name              string
		step              func(context.Context, Volume) error
		node              int32
		hasData, isMarked bool
		voters            string // for each: c is in a cluster, e is empty, and - does not respond
		call, err         string
	}{
		{name: "restore", step: restore, voters: "-ee", call: "restore --env --execute --take-over"},
		{name: "restore, on another node", step: restore, node: 1, voters: "---"},
		{name: "restore, at the next start", step: restore, hasData: true, isMarked: true, voters: "-ee"},
		{name: "restore, after a later loss of the volume", step: restore, voters: "--c"},
		{name: "restore, while a voter may have the cluster", step: restore, voters: "-e-", err: waits},
		{name: "restore, over data", step: restore, node: 2, hasData: true, voters: "---", err: "overwrites nothing"},
		{name: "no choice yet", step: recoverOn(-1), hasData: true, voters: "---", call: "recover DIR", err: waits},
		{name: "chosen", step: recoverOn(0), hasData: true, voters: "---", call: "recover DIR --execute"},
		{name: "chosen, beside empty nodes", step: recoverOn(0), hasData: true, voters: "-ee", call: "recover DIR --execute"},
		{name: "chosen, while the old cluster runs", step: recoverOn(0), hasData: true, voters: "--c", err: waits},
		{name: "chosen, at the next start", step: recoverOn(0), hasData: true, isMarked: true, voters: "-cc"},
		{name: "chosen by mistake", step: recoverOn(0), voters: "---", err: waits},
		{name: "chosen, after a later loss of the volume", step: recoverOn(0), voters: "-c-"},
		{name: "other", step: recoverOn(1), hasData: true, voters: "-c-", call: "recover DIR --rejoin --execute"},
		{name: "other and empty", step: recoverOn(1), voters: "-c-"},
		{name: "other, while the chosen one has nothing", step: recoverOn(1), hasData: true, voters: "-ec", err: waits},
	} {
		dir, call := t.TempDir(), ""
		v := Volume{NodeID: c.node, MetadataDir: dir, Marker: filepath.Join(dir, "marker"), Voters: []int32{0, 1, 2}, Out: io.Discard}
		v.InCluster = func(_ context.Context, id int32) (bool, error) {
			if c.voters[id] == '-' {
				return false, errors.New("connection refused")
			}
			return c.voters[id] == 'c', nil
		}
		v.Run = func(_ io.Writer, args ...string) error {
			call = strings.ReplaceAll(strings.Join(args[1:], " "), dir, "DIR")
			return nil
		}
		if c.hasData {
			store, err := raftstore.Open(t.Context(), raftstore.Options{Dir: v.storeDir(), NodeID: c.node, DirectoryID: protocol.NewUUID(), NoSync: true})
			if err != nil {
				t.Fatal(err)
			}
			store.Close()
		}
		if c.isMarked {
			v.mark()
		}
		ended, cancel := context.WithCancel(t.Context()) // each wait ends after its first round
		cancel()
		err := c.step(ended, v)
		isAsExpected := err != nil && strings.Contains(err.Error(), c.err)
		if c.err == "" {
			isMarked, _ := v.isMarked()
			isAsExpected = err == nil && isMarked
		}
		if !isAsExpected || call != c.call {
			t.Errorf("%s: ran %q, error %v", c.name, call, err)
		}
	}
}
