package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/metadata"
)

func keyCommand() *command {
	return &command{name: "key", summary: "create and rotate the keys for encryption at rest",
		sub: []*command{keyCreateCommand(), keyStatusCommand(), keyRotateCommand()}}
}

func keyCreateCommand() *command {
	var add bool
	return &command{
		name: "create", args: "FILE", minArgs: 1, maxArgs: 1, summary: "write a new key to a file",
		detail: `
The file serves as barnabas.encryption.key.file or as barnabas.audit.key.file. Create it once, and copy it to all nodes.
The command needs no cluster, and never overwrites a key.`,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&add, "add", 0, "put the new key before those of an existing file, for a rotation")
		},
		run: func(e *env, args []string) error {
			write := keys.CreateFile
			if add {
				write = keys.AddToFile
			}
			k, err := write(args[0])
			if errors.Is(err, fs.ErrExist) {
				return &session.Failure{What: "cannot create " + args[0], Why: "it exists", Advice: "Add a key to it with --add."}
			}
			if err != nil {
				return err
			}
			return e.reportDone(map[string]string{"key": k.String(), "file": args[0]}, "wrote the key "+k.String()+" to "+args[0],
				"keep a copy in a safe place: what a lost key has encrypted cannot be read again")
		},
	}
}

func keyStatusCommand() *command {
	return &command{
		name: "status", summary: "show which key the cluster uses, and which keys each node has",
		detail: `
Every node reads its key file again, or runs its key command. The command fails if a node could not start with what it
has now, or does not respond, or if the cluster has not yet taken the key of its nodes. It also fails until the newest
checkpoint in the object store has the key in use. It needs Alter and DescribeConfigs on the cluster.`,
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			status, err := a.KeyStatus(ctx)
			if err != nil {
				return err
			}
			if err := a.show(status, func(w io.Writer) { writeKeyStatus(w, status) }); err != nil {
				return err
			}
			return checkAllHaveKey(status)
		},
	}
}

func writeKeyStatus(w io.Writer, status metadata.KeyStatus) {
	t := newTable(">NODE", "KEYS")
	for _, n := range status.Nodes {
		t.addRow(formatNumber(n.Node), cmp.Or(n.Problem, strings.Join(n.Keys, ", ")))
	}
	fmt.Fprintln(w, "key in use:", cmp.Or(status.InUse, "none"))
	if c := status.MetadataSnapshot; c != nil {
		fmt.Fprintln(w, "key of the object store:", cmp.Or(c.Key, "not known"))
	}
	t.writeTo(w)
}

func checkAllHaveKey(status metadata.KeyStatus) error {
	for _, n := range status.Nodes {
		if status.InUse == "" && len(n.Keys) > 0 {
			return &session.Failure{What: "nothing is encrypted yet", Why: "the cluster has not taken a key",
				Advice: "Start all nodes with the same key, and run `barnabas key rotate --execute`."}
		}
		if status.InUse != "" && !slices.Contains(n.Keys, status.InUse) {
			return &session.Failure{What: fmt.Sprintf("node %d may not start again", n.Node), Why: cmp.Or(n.Problem, "it lacks the key "+status.InUse),
				Advice: "If that key is lost, stop no node: see \"The key is lost\" in docs/guides/encryption.md."}
		}
	}
	if c := status.MetadataSnapshot; c != nil && c.Key != status.InUse {
		return &session.Failure{What: "the object store cannot be restored with the key in use",
			Why:    cmp.Or(c.Problem, "its newest checkpoint needs the key "+c.Key),
			Advice: "Keep the older keys, and try again in a moment. `barnabas cluster status` shows whether tiered storage fails."}
	}
	return nil
}

// keyRotation is the result of `key rotate`.
type keyRotation struct {
	Topic    string `json:"topic,omitempty"`
	From     string `json:"from,omitempty"`
	To       string `json:"to,omitempty"`
	Executed bool   `json:"executed"`
	// DeletedTopics are those whose keys the new key opens too, because they can be undeleted.
	DeletedTopics []string `json:"deletedTopics,omitempty"`
}

func keyRotateCommand() *command {
	var r keyRotation
	return &command{
		name: "rotate", previews: true, summary: "move the cluster to the first key of its key files, or give a topic a new key",
		detail: `
Add a key with 'barnabas key create --add FILE' first, and copy the file to all nodes, which must be running. No record
is rewritten, and no node is restarted. After an interruption, run the command again. It needs Alter on the cluster, and
AlterConfigs on the cluster or the topic.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&r.Topic, "topic", 0, "TOPIC", "replace the key with which this topic encrypts new records")
			f.NotEmpty()
			f.SetCompletion("topic")
		},
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			r.Executed = a.execute
			if r.Topic == "" {
				status, err := a.KeyStatus(ctx)
				if err != nil {
					return err
				}
				r.From = status.InUse
				if r.To, err = status.NextKey(); err != nil {
					return &session.Failure{What: "cannot rotate the key", Why: err.Error(), Advice: "All nodes must run, " +
						"and have the same first key. `barnabas key status` lists them, and `barnabas cluster remove` removes one that will not come back."}
				}
				if r.DeletedTopics, err = findDeletedWithKeys(ctx, a); err != nil {
					fmt.Fprintln(a.Stderr, "barnabas: warning:", a.ExplainError(err))
				}
			}
			if err := a.RotateKey(ctx, metadata.KeyRotation{Topic: r.Topic, OperatorKey: r.To, ValidateOnly: !r.Executed}); err != nil {
				return err
			}
			return a.showChange(r, r.writeTo, true)
		},
	}
}

func findDeletedWithKeys(ctx context.Context, a *admin) (names []string, _ error) {
	deleted, err := a.DeletedTopics(ctx)
	for _, d := range deleted {
		if d.HasKeys {
			names = append(names, d.Name)
		}
	}
	return slices.Compact(names), err
}

func (r keyRotation) writeTo(w io.Writer) {
	if len(r.DeletedTopics) > 0 {
		defer printLine(w, "the cluster keeps the keys of these deleted topics: %s; to erase one, run `barnabas topic delete --purge TOPIC -x` before a rotation",
			strings.Join(r.DeletedTopics, ", "))
	}
	uses := "would use"
	if r.Executed {
		uses = "now uses"
	}
	switch {
	case r.Topic != "":
		fmt.Fprintf(w, "%s %s a new key for new records, and keeps its earlier keys for the others\n", r.Topic, uses)
	case r.From == r.To:
		fmt.Fprintf(w, "the cluster already uses %s, the first key of all nodes; `barnabas key create --add FILE` adds a new one\n", r.To)
	case r.From == "":
		fmt.Fprintf(w, "the cluster %s the key %s; no node starts without it\n", uses, r.To)
	default:
		fmt.Fprintf(w,
			"the cluster %s the key %s instead of %s\nolder backups and copies of data directories still need %[3]s: keep it as long as you keep them\n"+
				"an object store needs it until `barnabas key status` succeeds\n", uses, r.To, r.From)
	}
}

// keyFlags name the operator's keys for a command that needs them on its own machine.
type keyFlags struct{ file, command string }

func (k *keyFlags) addTo(f *cmdline.FlagSet, usage string) {
	f.String(&k.file, "key-file", 0, "FILE", usage)
	f.NotEmpty()
	f.String(&k.command, "key-command", 0, "COMMAND", "like --key-file, with the keys that a program prints")
	f.NotEmpty()
}

// read returns nil if neither flag is given.
func (k *keyFlags) read(ctx context.Context) (keys.Ring, error) {
	source, err := keys.OpenSource(ctx, k.file, k.command)
	return source.Known(), err
}
