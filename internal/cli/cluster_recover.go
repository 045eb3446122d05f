package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/owner"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

func clusterRecoverCommand() *command {
	var rejoin, undo bool
	return &command{
		name: "recover", args: "DIR", minArgs: 1, maxArgs: 1, summary: "Repair the metadata of a stopped node, or recover from it after a majority of voters is lost",
		detail: `
DIR is the node's metadata.log.dir or, if that is not set, the first of its log.dirs. The node must be stopped; no other
node is contacted. Without --execute, the command only shows the node's metadata and what may be lost.

If this node's metadata is damaged and a majority of the voters is healthy, use --rejoin. The node keeps its records,
and gets the metadata from the cluster at its next start.

If a majority of the voters is permanently lost, look at every remaining node, and recover the one with the highest term
(in a tie, the highest entry). On all other nodes, run the command with --rejoin before you start them again.`,
		previews: true,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&rejoin, "rejoin", 0, "discard this node's metadata so that it gets the cluster's; records are kept")
			f.Bool(&undo, "undo-rejoin", 0, "bring back the discarded metadata of a node that has not reached its cluster since")
		},
		run: func(e *env, args []string) error {
			dir := args[0]
			if filepath.Base(dir) != raftstore.DirName {
				dir = filepath.Join(dir, raftstore.DirName)
			}
			err := owner.SwitchToOwner(dir)
			if errors.Is(err, fs.ErrNotExist) {
				err = nil // OpenStopped reports what is missing
			}
			if err != nil {
				return &session.Failure{What: "cannot read the metadata of this node", Cause: err}
			}
			if undo {
				return undoRejoin(e, dir, rejoin)
			}
			r, err := recoverNode(dir, rejoin, e.execute)
			if err != nil {
				return err
			}
			return e.showChange(r, r.writeTo, r.isPossible())
		},
	}
}

func undoRejoin(e *env, dir string, rejoin bool) error {
	if rejoin || !e.execute {
		return cmdline.Usagef("--undo-rejoin needs --execute, and cannot be used with --rejoin")
	}
	if err := raftstore.UndoDiscard(dir); err != nil {
		return &session.Failure{What: "cannot bring back the metadata of this node", Cause: err}
	}
	return e.reportDone(map[string]bool{"done": true}, "The node has its own metadata again.")
}

// recoverNode describes the store in dir. With execute, it then discards the store or recovers the cluster from it.
func recoverNode(dir string, rejoin, execute bool) (*recovery, error) {
	r := &recovery{Node: -1}
	store, err := raftstore.OpenStopped(dir)
	switch {
	case err == nil:
		r = recoveryOf(store)
		if execute && !rejoin {
			r.Saved, err = store.Recover()
		}
		closeErr := store.Close()
		err = cmp.Or(err, closeErr)
	case rejoin && raftstore.IsDamage(err):
		r.Damage = err.Error()
		err = nil
	case rejoin && errors.Is(err, raftstore.ErrNotMember): // for example, the command has run already
		err = nil
	default:
		return nil, &session.Failure{What: "cannot read the metadata of this node", Cause: err}
	}
	if discards := rejoin && execute; discards && err == nil {
		err = raftstore.Discard(dir)
	}
	if err != nil {
		return nil, &session.Failure{What: "cannot change the metadata of this node", Cause: err}
	}
	r.Rejoin, r.Done = rejoin, execute
	return r, nil
}

// recovery describes the metadata on a stopped node, and the cluster that recovering from this metadata would produce.
type recovery struct {
	Node      int32      `json:"node"` // -1 if the metadata does not say
	ClusterID string     `json:"clusterId"`
	Term      uint64     `json:"term"`
	Entry     uint64     `json:"entry"`
	Newest    *time.Time `json:"newest,omitempty"` // when the newest entry of the metadata log was written
	Voters    []int32    `json:"voters"`
	HasVote   bool       `json:"hasVote"` // only such a node can recover the cluster
	Topics    int        `json:"topics"`
	// Leads counts the partitions that this node can lead immediately. Waiting counts the partitions whose ISR does not
	// include this node. Each of these stays offline until one of its in-sync replicas, whose brokers WaitFor lists, comes
	// back.
	Leads   int     `json:"leads"`
	Waiting int     `json:"waiting"`
	WaitFor []int32 `json:"waitFor"`
	// HasObjectStore says that the cluster has claimed an object store, which it then has to take over.
	HasObjectStore bool `json:"hasObjectStore"`
	Rejoin         bool `json:"rejoin"`
	Done           bool `json:"done"`
	// Damage says why the entries after Entry cannot be read, and LostEntries counts them. Saved is the directory in which a
	// recovery has kept the damaged log.
	Damage      string `json:"damage,omitempty"`
	LostEntries uint64 `json:"lostEntries,omitempty"`
	Saved       string `json:"saved,omitempty"`
}

func recoveryOf(s *raftstore.Stopped) *recovery {
	r := &recovery{Node: s.NodeID, ClusterID: s.Image.ClusterID(), Term: s.Term, Entry: s.Index,
		Voters: s.Voters, HasVote: s.HasVote(), Topics: s.Image.TopicCount(), WaitFor: []int32{}}
	state := s.Image.BucketOwnership().State
	r.HasObjectStore = state == metadata.BucketClaimed || state == metadata.BucketClaiming
	if s.Damage != nil {
		r.Damage, r.LostEntries = s.Damage.Error(), s.LostEntries
	}
	if !s.Newest.IsZero() {
		newest := s.Newest.UTC()
		r.Newest = &newest
	}
	for t := range s.Image.Topics() {
		for _, p := range t.Partitions {
			if p.InISR(s.NodeID) {
				r.Leads++
				continue
			}
			r.Waiting++
			r.WaitFor = append(r.WaitFor, p.ISR...)
		}
	}
	slices.Sort(r.WaitFor)
	r.WaitFor = slices.Compact(r.WaitFor)
	return r
}

// isPossible reports whether --execute accepts the node.
func (r *recovery) isPossible() bool { return r.Rejoin || r.HasVote }

func (r *recovery) writeTo(w io.Writer) {
	if r.Damage != "" {
		fmt.Fprintln(w, r.Damage)
	}
	if r.Node < 0 {
		fmt.Fprint(w, "this node has no metadata that it can use")
	} else {
		fmt.Fprintf(w, "node %d of cluster %s has the metadata up to term %d, entry %d", r.Node, r.ClusterID, r.Term, r.Entry)
	}
	if r.Newest != nil {
		fmt.Fprintf(w, ", made %s", r.Newest.Format(time.RFC3339))
	}
	if r.Rejoin {
		fmt.Fprintf(w, "\nThe node discards this metadata and fetches the cluster's metadata at its next start. Its records are kept.\n"+
			"The other voters need a majority without this node. Until it reaches them, --undo-rejoin brings its metadata back.\n")
		return
	}
	if !r.isPossible() {
		fmt.Fprintf(w, "\nvoters: %s\nNode %d has no vote, so the cluster cannot be recovered from it. Recover a voter, or restore a backup of one,\n"+
			"and then use --rejoin on this node.\n", formatNumbers(r.Voters), r.Node)
		return
	}
	if r.Damage != "" {
		fmt.Fprintf(w, "\nlater entries that are lost: %d. If a majority of the voters is healthy, use --rejoin instead, which loses nothing", r.LostEntries)
	}
	if r.Saved != "" {
		fmt.Fprintf(w, "\nthe damaged log is kept in %s", r.Saved)
	}
	fmt.Fprintf(w, "\nvoters: %s; from now on: %d\n", formatNumbers(r.Voters), r.Node)
	fmt.Fprintf(w, "%s: node %d can lead %d at once", ops.FormatCount(r.Leads+r.Waiting, "partition"), r.Node, r.Leads)
	if r.Waiting > 0 {
		fmt.Fprintf(w, "; %d are offline until one of the brokers that have them is back: %s", r.Waiting, formatNumbers(r.WaitFor))
	}
	fmt.Fprint(w, `

What may be lost, if there was newer metadata:
- topics, settings, ACLs, users and tokens made or changed since; anything deleted since then reappears
- records that an earlier, shorter retention deletes, if it was raised since: start with a long
  log.retention.check.interval.ms, and check the settings of the topics first
- encryption that was turned on since, keys that topics got since, and the records that these keys have encrypted
- records of partitions in which this node had fallen behind since: it may lead them without having everything
`)
	if r.HasObjectStore {
		fmt.Fprint(w, "\nThe recovered cluster only reads its object store, so a drill is safe beside the real cluster. Unless this is\n"+
			"a drill, start it and run `barnabas remote take-over`. That finds the tiered records that have left this disk since,\n"+
			"but none after the ends of its logs. If this disk is from a backup, `barnabas cluster restore` has newer tiered records.\n")
	}
}
