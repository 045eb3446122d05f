package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/aclflags"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// runKafkaACLs is kafka-acls.
func runKafkaACLs(e *env, args []string) error {
	var o aclflags.Options
	var add, remove, list bool
	f := e.newToolFlags()
	e.AddControllerFlag(&f.FlagSet)
	f.Bool(&add, "add", 0, "create ACLs")
	f.Bool(&remove, "remove", 0, "delete ACLs")
	f.Bool(&list, "list", 0, "list ACLs")
	f.Strings(&o.Principals, "principal", 0, "PRINCIPAL", "with --list: only ACLs of this principal")
	f.Bool(&o.Force, "force", 0, "do not ask for confirmation")
	for _, name := range []string{"authorizer", "authorizer-properties", "zk-tls-config-file"} {
		f.reject(name, "use --bootstrap-server")
	}
	o.PrincipalFlags(&f.FlagSet)
	o.ResourceFlags(&f.FlagSet, aclflags.AnyPatterns)
	if err := e.parseAdminFlags(f, args); err != nil {
		return err
	}
	if cmdline.CountTrue(add, remove, list) != 1 {
		return &cmdline.UsageError{Message: "Command must include exactly one action: --list, --add, --remove. "}
	}
	if len(o.Principals) > 0 && !list {
		return &cmdline.UsageError{Message: "The --principal option is only available if --list is set"}
	}
	var err error
	switch {
	case add:
		err = e.kafkaAddACLs(&o)
	case remove:
		err = e.kafkaRemoveACLs(&o)
	default:
		err = e.kafkaListACLs(&o)
	}
	if usage, ok := err.(*cmdline.UsageError); ok { //nolint:errorlint // unwrapping would drop the context
		return usage
	}
	if err != nil {
		return &toolError{text: "Error while executing ACL command: " + e.ExplainError(session.FlattenErrors(err)[0]).Error(), stdout: true}
	}
	return nil
}

func formatACLEntries(list []acl.Binding) string {
	var lines []string
	for i := range list {
		lines = append(lines, "\t"+aclflags.EntryText(&list[i]))
	}
	return strings.Join(lines, "\n")
}

func (e *env) kafkaAddACLs(o *aclflags.Options) error {
	groups, err := o.GroupedACLs(true)
	if err != nil {
		return err
	}
	o.WarnOfHostNames(e.Stderr)
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		var resources []acl.Filter
		for _, g := range groups {
			resource := aclflags.Group{Pattern: g.Pattern}
			resources = append(resources, resource.Filters()...)
		}
		listed, err := ops.SelectACLs(ctx, a.AsClient(), resources)
		if err != nil {
			return err
		}
		exists := map[acl.Binding]bool{}
		for _, b := range listed {
			exists[b] = true
		}
		var missing []acl.Binding
		for i := range groups {
			missing = append(missing, e.printAddedACLs(&groups[i], exists)...)
		}
		for some := range slices.Chunk(missing, maxCreatedACLs) {
			ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
			err := ops.JoinErrors(ops.CreateACLs(ctx, a.AsClient(), some))
			cancel()
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// maxCreatedACLs keeps a request well below the 10,000 metadata records that a controller writes for one.
const maxCreatedACLs = 1000

// printAddedACLs says which ACLs of one resource exist and which are added, and returns the latter.
func (e *env) printAddedACLs(g *aclflags.Group, exists map[acl.Binding]bool) (missing []acl.Binding) {
	for _, b := range g.Bindings() {
		if exists[b] {
			fmt.Fprintf(e.Stdout, "Acl (pattern=%s, entry=%s) already exists.\n", g.Pattern, aclflags.EntryText(&b))
		} else {
			missing = append(missing, b)
		}
	}
	if len(missing) > 0 {
		fmt.Fprintf(e.Stdout, "Adding ACLs for resource `%s`: \n %s\n\n", g.Pattern, formatACLEntries(missing))
	}
	return missing
}

func (e *env) kafkaRemoveACLs(o *aclflags.Options) error {
	groups, err := o.GroupedACLs(false)
	if err != nil {
		return err
	}
	var confirmed []*aclflags.Group
	for i := range groups {
		g := &groups[i]
		question := fmt.Sprintf("Are you sure you want to delete all ACLs for resource filter `%s`? (y/n)", g.Pattern)
		if len(g.Entries) > 0 {
			question = fmt.Sprintf("Are you sure you want to remove ACLs: \n %s\n from resource filter `%s`? (y/n)", formatACLEntries(g.Entries), g.Pattern)
		}
		if !o.Force {
			fmt.Fprintln(e.Stdout, question)
			if !strings.EqualFold(e.ReadLine(), "y") {
				continue
			}
		}
		confirmed = append(confirmed, g)
	}
	if len(confirmed) == 0 {
		return nil
	}
	// Each resource has its own request, because a controller rejects one that matches too many ACLs.
	return e.withAdmin(func(_ context.Context, a *admin) error {
		return cmp.Or(ops.Concurrently(confirmed, func(_ int, g *aclflags.Group) error {
			ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
			defer cancel()
			_, errs := ops.DeleteACLs(ctx, a.AsClient(), g.Filters())
			return ops.JoinErrors(errs)
		})...)
	})
}

func (e *env) kafkaListACLs(o *aclflags.Options) error {
	p, err := o.PatternType(false)
	if err != nil {
		return err
	}
	if len(o.AllowPrincipals)+len(o.DenyPrincipals)+len(o.AllowHosts)+len(o.DenyHosts) > 0 || o.Producer || o.Consumer {
		return &cmdline.UsageError{Message: `Option "[list]" can't be used with the options for adding`}
	}
	principals := o.Principals
	o.Principals, o.PatternTypeName = nil, "" // without a resource, Kafka's tool lists all pattern types
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		list, err := ops.SelectACLs(ctx, a.AsClient(), o.SelectedFilters(p))
		if err != nil {
			return err
		}
		if len(principals) == 0 {
			e.printKafkaACLs(list)
		}
		for _, principal := range principals {
			fmt.Fprintf(e.Stdout, "ACLs for principal `%s`\n", principal)
			var own []acl.Binding
			for _, b := range list {
				if b.Principal == principal {
					own = append(own, b)
				}
			}
			e.printKafkaACLs(own)
		}
		return nil
	})
}

// printKafkaACLs prints ACLs by pattern.
func (e *env) printKafkaACLs(list []acl.Binding) {
	for len(list) > 0 {
		first, n := list[0], 1
		for n < len(list) && list[n].ResourceType == first.ResourceType && list[n].ResourceName == first.ResourceName && list[n].PatternType == first.PatternType {
			n++
		}
		pattern := aclflags.Pattern{Kind: first.ResourceType, Name: &first.ResourceName, Type: first.PatternType}
		fmt.Fprintf(e.Stdout, "Current ACLs for resource `%s`:\n%s\n\n", pattern, formatACLEntries(list[:n]))
		list = list[n:]
	}
}
