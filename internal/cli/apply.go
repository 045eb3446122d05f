package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/apply"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/web/registry"
	"github.com/barnabas-broker/barnabas/metadata"
)

type applyFlags struct {
	files, prefixes, confirmed, setPasswords []string
	execute, check, prune, confine           bool
	registry                                 string
}

// Files write a prefix as shop.*, but in --prefix the * would be part of the name, and nothing would match.
const prefixWithStar = "--prefix takes the beginning of names without a *, as in --prefix shop."

func endsInStar(prefix string) bool { return strings.HasSuffix(prefix, "*") }

func applyCommand() *command {
	var o applyFlags
	return &command{
		name: "apply", args: "[FILE]...", maxArgs: -1, summary: "create and update topics, users, ACLs, quotas, schemas and settings from YAML files",
		detail: `
Prints a plan, and changes nothing without --execute. It also reads Strimzi's KafkaTopic and KafkaUser, and works with
any Kafka cluster. docs/guides/apply.md describes the files.
  barnabas apply -f kafka/ --execute`,
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&o.files, "file", 'f', "FILE", "a file, a directory of *.yaml files, or - for standard input; may be repeated")
			f.Bool(&o.execute, "execute", 0, "make the changes")
			f.Bool(&o.check, "check", 0, "exit with code 4 if the cluster differs from the files, or if not all of them can be compared")
			f.Bool(&o.prune, "prune", 0, "also delete what the files do not have, within --prefix")
			f.Bool(&o.confine, "confine", 0, "reject files that have a name outside --prefix")
			f.Strings(&o.prefixes, "prefix", 0, "PREFIX", "with --prune or --confine: the beginning of the names that the files own; may be repeated")
			f.NotEmpty()
			f.Strings(&o.confirmed, "confirm", 0, "NAME,...", "allow the changes for which the plan asks a confirmation by these names; may be repeated")
			f.Strings(&o.setPasswords, "set-password", 0, "USER", "set the password of this user although it exists; may be repeated")
			addRegistryFlag(f, &o.registry)
		},
		run: func(e *env, more []string) error {
			o.files = append(o.files, more...) // a shell expands -f *.yaml to several arguments
			switch {
			case len(o.files) == 0:
				return cmdline.Usagef("this command needs -f FILE")
			case o.check && (o.execute || len(o.setPasswords) > 0):
				return cmdline.Usagef("--check cannot be combined with --execute or --set-password")
			case (o.prune || o.confine) != (len(o.prefixes) > 0):
				return cmdline.Usagef("--prune and --confine need --prefix, and --prefix needs one of them")
			case slices.ContainsFunc(o.prefixes, endsInStar):
				return cmdline.Usagef(prefixWithStar)
			}
			d, err := apply.Read(apply.Sources{Paths: o.files, Stdin: e.Stdin, Getenv: e.Getenv, Existing: e.existingAccess})
			if err != nil {
				return err
			}
			if len(d.Files) == 0 {
				return &session.Failure{What: "found no *.yaml file in " + strings.Join(o.files, ", ")}
			}
			for _, w := range d.Warnings {
				fmt.Fprintln(e.Stderr, "barnabas: warning:", session.EscapeControls(w.Error()))
			}
			return e.withApplyCluster(func(c *apply.Cluster) (err error) {
				if len(d.Levels)+len(d.Schemas) > 0 {
					if c.Registry, err = e.registryClient(o.registry); err != nil {
						return err
					}
				}
				return o.planAndExecute(e, c, d)
			})
		},
	}
}

// existingAccess returns nil if the cluster cannot be read. The user then sees what is wrong in the files, which is the first thing to fix.
func (e *env) existingAccess() (existing *apply.State) {
	err := e.withApplyCluster(func(c *apply.Cluster) (err error) {
		existing, err = c.ExistingAccess(e.Ctx)
		return err
	})
	if err != nil {
		return nil
	}
	return existing
}

// withApplyCluster calls fn with a connection to the cluster. --timeout limits each request, and not fn.
func (e *env) withApplyCluster(fn func(*apply.Cluster) error) error {
	cl, err := e.Connect()
	if err != nil {
		return err
	}
	a := ops.NewAdmin(cl, e.Timeout, e.Connect)
	defer a.Close()
	place := func(s *ops.State, chosen []*ops.Partition, replicas int) ([]ops.Move, error) {
		return planning.PlanPlacement(s, chosen, replicas, nil)
	}
	return fn(&apply.Cluster{Admin: a, Timeout: e.Timeout, CheckSchema: registry.CheckInAdvance, CheckHistory: registry.CheckHistory, Place: place})
}

func (o *applyFlags) planAndExecute(e *env, c *apply.Cluster, d *apply.Declaration) error {
	options := apply.Options{SetPasswords: o.setPasswords}
	if o.prune {
		options.Prune = o.prefixes
	}
	if o.confine {
		options.Confine = o.prefixes
	}
	if login := e.Config.Mechanism; login != nil && strings.HasPrefix(login.Name(), "SCRAM") {
		options.User = e.Config.User
	}
	state, err := c.State(e.Ctx, d, options)
	if err != nil {
		return err
	}
	plan, err := apply.NewPlan(d, state, options)
	if err == nil && !o.check {
		err = c.Validate(e.Ctx, plan, o.execute)
	}
	if err == nil && !o.check {
		err = c.Review(e.Ctx, plan)
	}
	if err != nil {
		return err
	}
	if err := e.show(plan, func(w io.Writer) { writeApplyPlan(w, plan) }); err != nil {
		return err
	}
	confirmed := cmdline.SplitList(strings.Join(o.confirmed, ","))
	switch {
	case o.check && (!plan.Agrees() || plan.IsIncomplete):
		return session.ErrFound
	case len(plan.Changes) == 0:
		return nil
	case !o.execute:
		flags := "--execute"
		if names := plan.Unconfirmed(confirmed); len(names) > 0 {
			flags = suggest.Unlogged("--execute --confirm %s", strings.Join(names, ",")).Bare()
		}
		e.printUnlessJSON("Nothing was changed. To make the changes, add " + flags)
		return nil
	}
	if slices.ContainsFunc(plan.Changes, func(c apply.Change) bool { return c.Kind == "user" && c.Action != apply.Delete }) {
		e.WarnOfEavesdroppers()
	}
	if err := c.Execute(e.Ctx, plan, confirmed, e.Getenv); err != nil {
		e.printOutcomes(plan.Results)
		return err
	}
	if err := c.Await(e.Ctx, d, options); err != nil {
		return err
	}
	if slices.ContainsFunc(plan.Changes, func(c apply.Change) bool { return c.Kind == "user" || c.Kind == "acl" }) {
		e.warnOfUnappliedRevocation(c.Admin)
	}
	e.printUnlessJSON("Made " + ops.FormatCount(len(plan.Changes), "change") + ".")
	return nil
}

func (e *env) printUnlessJSON(line string) {
	if e.output != "json" {
		fmt.Fprintln(e.Stdout, line)
	}
}

func writeApplyPlan(w io.Writer, plan *apply.Plan) {
	signs := map[string]string{apply.Create: "+", apply.Update: "~", apply.Delete: "-"}
	counts := map[string]int{}
	for i := range plan.Changes {
		c := &plan.Changes[i]
		counts[c.Action]++
		fmt.Fprintln(w, signs[c.Action], c.Kind, session.EscapeControls(c.Name))
		printEach(w, "    ", c.Details)
		if c.Risk != "" {
			fmt.Fprintln(w, "    needs a confirmation:", c.Risk)
		}
	}
	for _, entry := range plan.Undeclared {
		fmt.Fprintln(w, "!", session.EscapeControls(entry))
		fmt.Fprintln(w, "    a declared user has this, but the files do not, and this plan does not delete it")
	}
	for _, entry := range plan.Leftover {
		fmt.Fprintln(w, "!", session.EscapeControls(entry))
		fmt.Fprintln(w, "    the files no longer have this user, but this plan does not delete the ACL; a new user of that name would get it")
	}
	writeRetentionLoss(w, plan.RetentionLoss)
	for _, warning := range plan.Warnings {
		fmt.Fprintln(w, "Warning:", session.EscapeControls(warning.Text))
	}
	printEach(w, "Note: ", plan.Notes)
	switch {
	case plan.Agrees() && plan.HasUnknownPermissions:
		fmt.Fprintln(w, "No changes, but the declared users may have permissions that the files lack.")
	case plan.Agrees() && plan.IsIncomplete:
		fmt.Fprintln(w, "No changes, but not all entries of the files could be compared.")
	case plan.Agrees():
		fmt.Fprintln(w, "No changes: the cluster agrees with the files.")
	case len(plan.Changes) == 0:
		fmt.Fprintln(w, "No changes, but the cluster differs from the files.")
	default:
		fmt.Fprintf(w, "Plan: %d to create, %d to update, %d to delete.\n", counts[apply.Create], counts[apply.Update], counts[apply.Delete])
	}
}

func exportCommand() *command {
	var prefixes []string
	var registry string
	var noSchemas bool
	return &command{
		name: "export", args: "[DIR]", maxArgs: 1, summary: "export a running cluster as YAML files for apply",
		detail: `
Writes one file for each kind of entry to DIR, which must be new or empty, or else all of them to standard output.
Brokers do not show passwords, so each user refers to a variable.
If the files lack something, or apply would reject them, they are written all the same, and the exit code is 1.`,
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&prefixes, "prefix", 0, "PREFIX", "only names that begin with this; may be repeated")
			f.NotEmpty()
			f.Bool(&noSchemas, "no-schemas", 0, "do not ask a schema registry")
			addRegistryFlag(f, &registry)
		},
		run: func(e *env, args []string) error {
			if e.output == "json" {
				return cmdline.Usagef("export writes only YAML")
			}
			if slices.ContainsFunc(prefixes, endsInStar) {
				return cmdline.Usagef(prefixWithStar)
			}
			if len(args) > 0 {
				if err := cmdline.CheckNotURL(args[0]); err != nil {
					return err
				}
				if entries, _ := os.ReadDir(args[0]); len(entries) > 0 {
					return &session.Failure{What: args[0] + " is not empty"}
				}
			}
			return e.withApplyCluster(func(c *apply.Cluster) (err error) {
				if !noSchemas {
					if c.Registry, err = e.registryClient(registry); err != nil && !errors.Is(err, errNoRegistry) {
						return err
					}
				}
				state, err := c.WholeState(e.Ctx, prefixes)
				if err != nil {
					return err
				}
				// Without the topic of a registry, a cluster that names no registry has no schemas.
				if !noSchemas && c.Registry == nil && state.TopicNames[metadata.SchemasTopic] {
					state.Warnings = append(state.Warnings, "schemas are left out, because no registry was found; add --registry or --no-schemas")
				}
				return e.export(state, args)
			})
		},
	}
}

// export writes all that files can have of a state, and fails if that is not everything.
func (e *env) export(state *apply.State, args []string) error {
	files, lacks, err := apply.Export(state)
	if err != nil {
		return err
	}
	warnings := slices.Clone(lacks)
	for _, subject := range state.RenumberedSubjects() {
		warnings = append(warnings, "subject "+subject+" has deleted versions, so its versions get other numbers in another registry; check the references to it")
	}
	if len(files) == 0 {
		warnings = append(warnings, "found nothing to export")
	}
	e.printWarnings(warnings)
	if err := e.writeExport(files, args); err != nil || len(lacks) == 0 {
		return err
	}
	return &session.Failure{What: "the export is not complete", Why: "the warnings say what it lacks, or what apply would reject"}
}

// writeExport writes the files to the directory in args. Without one, it prints them as one document.
func (e *env) writeExport(files []apply.File, args []string) error {
	if len(args) == 0 {
		for _, f := range files {
			if _, err := e.Stdout.Write(f.Text); err != nil {
				return err
			}
		}
		return nil
	}
	if err := os.MkdirAll(args[0], 0o770); err != nil {
		return &session.Failure{What: "cannot write the export", Cause: err}
	}
	for _, f := range files {
		path := filepath.Join(args[0], f.Name)
		if err := os.WriteFile(path, f.Text, 0o660); err != nil {
			return &session.Failure{What: "cannot write the export", Cause: err}
		}
		fmt.Fprintln(e.Stdout, "wrote", path)
	}
	return nil
}
