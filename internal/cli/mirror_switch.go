package cli

import (
	"io"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
)

const mirrorSwitched = "the topics are writable; transactional applications need a new producer"

func addRestoreFlag(f *cmdline.FlagSet, o *mirrorctl.SwitchOptions) {
	f.Strings(&o.RestoreWrites, "restore-writes", 0, "PRINCIPAL",
		"restore a principal's write permissions that the mirror has revoked, as the plan lists them; may be repeated")
}

func mirrorPromoteCommand() *command {
	var m mirrorFlags
	o := mirrorctl.SwitchOptions{Still: 2 * time.Second}
	return &command{
		name: "promote", args: "NAME [TOPIC...]", minArgs: 1, maxArgs: -1,
		summary: "make topics writable in a planned move, when all their records are copied",
		detail: `
Stop the producers at the source first. The command waits until no transaction is open and both sides end with the same
batch, and copies the offsets of groups once more. Until the mirror is deleted, a later record at the source is an
incident. After an interruption, run the command again: it copies what is new, and compares again.
The command is rejected if the clusters differ in a way that waiting does not end, unless --accept names that topic or group.`,
		flags: func(f *cmdline.FlagSet) {
			f.Duration(&o.Still, "still", 0, "DURATION", "how long the source must have taken no record")
			addAcceptFlag(f, &o.Accept)
			addRestoreFlag(f, &o)
			m.addTo(f)
		},
		run: func(e *env, args []string) error {
			o.Selection = m.selection(args[1:])
			return e.withMirror("promote", args[0], m.wait, func(c *mirrorctl.Client, _ []mirrorapi.Report) error {
				run := c.PlanPromotion
				if m.execute {
					run = c.Promote
				}
				r, err := run(e.Ctx, o)
				return e.showMirrorResult(r, writePromotion, m.execute, mirrorSwitched, mirrorctl.CheckAccepted(r.Differences), err)
			})
		},
	}
}

func mirrorFailoverCommand() *command {
	var m mirrorFlags
	var o mirrorctl.SwitchOptions
	return &command{
		name: "failover", args: "NAME [TOPIC...]", minArgs: 1, maxArgs: -1,
		summary: "make topics writable without waiting for the source, after it has failed",
		detail: `
The command aborts open transactions, lowers committed offsets to what this cluster has, and prints what may be missing.
It needs nothing from the source. Each topic becomes writable as soon as it can. After an interruption, run the command
again. Later it shows what the failover has lost.`,
		flags: func(f *cmdline.FlagSet) {
			addRestoreFlag(f, &o)
			m.addTo(f)
		},
		run: func(e *env, args []string) error {
			o.Selection = m.selection(args[1:])
			return e.withMirror("fail over", args[0], m.wait, func(c *mirrorctl.Client, _ []mirrorapi.Report) error {
				run := c.PlanFailover
				if m.execute {
					run = c.Failover
				}
				r, err := run(e.Ctx, o)
				if !m.execute {
					r.Notes = append(r.Notes, e.describeGroupsBeyond(c, r, false)...)
				}
				return e.showMirrorResult(r, writeFailover, m.execute, mirrorSwitched, nil, err)
			})
		},
	}
}

func mirrorUndoCommand() *command {
	var m mirrorFlags
	var o mirrorctl.FailbackOptions
	return &command{
		name: "undo", args: "NAME [TOPIC...]", minArgs: 1, maxArgs: -1,
		summary: "let topics follow the source again after a promotion, a failover or a failure",
		detail: `
The command takes the topics that do not copy, or may have stale keys. They become read-only, and are truncated where they
part from the source. Where that is not enough, a topic is copied anew. The records are first saved as log segments, which
needs --save-to and Read on the topics. After a switch, the command waits until the groups have the source's offsets again.
After an interruption, run it again.
The command is rejected if a topic of the source would not be copied afterwards, unless --accept names it.`,
		flags: func(f *cmdline.FlagSet) {
			addSaveFlags(f, &o.SaveOptions)
			addAcceptFlag(f, &o.Accept)
			m.addTo(f)
		},
		run: func(e *env, args []string) error {
			o.Selection = m.selection(args[1:])
			return e.withMirror("undo", args[0], m.wait, func(c *mirrorctl.Client, _ []mirrorapi.Report) error {
				run := c.PlanUndo
				if m.execute {
					run = c.Undo
				}
				r, err := run(e.Ctx, o)
				done := "the topics follow the source again"
				if len(r.TopicStates) == 0 {
					done = "there was nothing to do"
				}
				if !m.execute {
					r.Notes = append(r.Notes, e.describeGroupsBeyond(c, r, true)...)
				}
				logs := e.logFactsFor(c, r, !m.execute)
				obstacle := mirrorctl.CheckFailback(r, o.Accept, o.SaveOptions)
				return e.showMirrorResult(r, func(w io.Writer, r mirrorapi.Report) { writeFailback(w, r, logs) }, m.execute, done, obstacle, err)
			})
		},
	}
}
