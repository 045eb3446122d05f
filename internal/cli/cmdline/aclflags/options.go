package aclflags

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// DeletionFilters returns the filters for the ACLs that the flags select for deletion.
func (o *Options) DeletionFilters() ([]acl.Filter, error) {
	if len(o.AllowPrincipals)+len(o.DenyPrincipals) == 0 && (len(o.operations)+len(o.AllowHosts)+len(o.DenyHosts) > 0 || o.Producer || o.Consumer) {
		return nil, cmdline.Usagef("--operation, --allow-host, --deny-host, " +
			"--producer and --consumer need --allow-principal or --deny-principal: otherwise all ACLs would be deleted")
	}
	if len(o.Principals) > 0 {
		if len(o.AllowPrincipals)+len(o.DenyPrincipals) > 0 || o.Producer || o.Consumer {
			return nil, cmdline.Usagef("--principal cannot be combined with --allow-principal, --deny-principal, --producer or --consumer")
		}
		p, err := o.PatternType(false)
		return o.SelectedFilters(p), err
	}
	groups, err := o.GroupedACLs(false)
	if err != nil {
		return nil, err
	}
	var filters []acl.Filter
	for i := range groups {
		filters = append(filters, groups[i].Filters()...)
	}
	return filters, nil
}

// Options holds the flags that kafka-acls and `barnabas acl` share.
type Options struct {
	topics, groups, transactionalIDs, tokens, users []string
	cluster, idempotent, Producer, Consumer, Force  bool
	PatternTypeName                                 string
	operations                                      []string
	AllowPrincipals, DenyPrincipals                 []string
	AllowHosts, DenyHosts                           []string
	Principals                                      []string
}

// ResourceFlags adds the flags that name resources.
func (o *Options) ResourceFlags(f *cmdline.FlagSet, patterns string) {
	o.topicAndGroupFlags(f)
	f.Bool(&o.cluster, "cluster", 0, "the cluster")
	f.Strings(&o.transactionalIDs, "transactional-id", 0, "ID", "a transactional id")
	f.Strings(&o.tokens, "delegation-token", 0, "ID", "a delegation token")
	f.Strings(&o.users, "user-principal", 0, "PRINCIPAL", "a user on whose behalf delegation tokens may be created")
	f.String(&o.PatternTypeName, "resource-pattern-type", 0, patterns, "how resource names are matched (default: literal)")
	f.NotEmpty()
}

// PrincipalFlags adds the flags for principals, hosts and operations.
func (o *Options) PrincipalFlags(f *cmdline.FlagSet) {
	f.Strings(&o.operations, "operation", 0, "OPERATION", "Read, Write, Create, Delete, Alter, Describe, ...; may be repeated (default: All)")
	f.SetCompletion(strings.Join(OperationNames(), "|"))
	f.Strings(&o.AllowPrincipals, "allow-principal", 0, "PRINCIPAL", "principal to allow: User:alice, or User:* for all; may be repeated")
	f.Strings(&o.DenyPrincipals, "deny-principal", 0, "PRINCIPAL", "principal to deny; may be repeated")
	f.Strings(&o.AllowHosts, "allow-host", 0, "ADDRESS", "address or network (10.0.0.0/8) to allow; may be repeated (default: *)")
	f.Strings(&o.DenyHosts, "deny-host", 0, "ADDRESS", "address or network to deny; may be repeated (default: *)")
	o.presetFlags(f)
	f.Bool(&o.idempotent, "idempotent", 0, "with --producer: add IdempotentWrite on the cluster, needed before Kafka 2.8")
}

func (o *Options) topicAndGroupFlags(f *cmdline.FlagSet) {
	f.Strings(&o.topics, "topic", 0, "NAME", "a topic, or * for all topics; may be repeated")
	f.SetCompletion("topic")
	f.Strings(&o.groups, "group", 0, "NAME", "a consumer group; may be repeated")
	f.SetCompletion("group")
}

func (o *Options) presetFlags(f *cmdline.FlagSet) {
	f.Bool(&o.Producer, "producer", 0, "what a producer needs: Write, Describe, Create on the topics, Write and Describe on the transactional ids")
	f.Bool(&o.Consumer, "consumer", 0, "what a consumer needs: Read and Describe on the topics, Read on the groups")
}

// checkFlagConflicts returns an error, in Kafka's words, for flags that cannot be combined.
func (o *Options) checkFlagConflicts() error {
	if o.Producer && (len(o.operations) > 0 || len(o.DenyPrincipals) > 0 || len(o.DenyHosts) > 0) {
		return cmdline.Usagef(`Option "[producer]" can't be used with option "[operation]", "[deny-principal]" or "[deny-host]"`)
	}
	if o.Consumer && (len(o.operations) > 0 || len(o.DenyPrincipals) > 0 || len(o.DenyHosts) > 0) {
		return cmdline.Usagef(`Option "[consumer]" can't be used with option "[operation]", "[deny-principal]" or "[deny-host]"`)
	}
	switch {
	case o.Producer && len(o.topics) == 0:
		return cmdline.Usagef("With --producer you must specify a --topic")
	case o.idempotent && !o.Producer:
		return cmdline.Usagef("The --idempotent option is only available if --producer is set")
	case o.Consumer && (len(o.topics) == 0 || len(o.groups) == 0 || (!o.Producer && (o.cluster || len(o.transactionalIDs) > 0))):
		return cmdline.Usagef("With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.")
	}
	return nil
}

// PatternType parses --resource-pattern-type. If create is true, only literal and prefixed patterns are accepted.
func (o *Options) PatternType(create bool) (acl.PatternType, error) {
	if o.PatternTypeName == "" {
		return acl.Literal, nil
	}
	p := acl.ParsePatternType(o.PatternTypeName)
	if p == acl.UnknownPattern {
		return 0, &cmdline.UsageError{Message: "Unknown resource-pattern-type: " + o.PatternTypeName}
	}
	if create && p != acl.Literal && p != acl.Prefixed {
		return 0, &cmdline.UsageError{Message: fmt.Sprintf("A '--resource-pattern-type' value of '%s' is not valid when adding acls.", p)}
	}
	return p, nil
}

// patterns returns a resource pattern of type p for each resource that the flags name. The name of a user resource keeps its
// type prefix, as in User:alice.
func (o *Options) patterns(p acl.PatternType) []Pattern {
	var list []Pattern
	add := func(kind acl.ResourceType, names []string) {
		for _, name := range names {
			name = strings.TrimSpace(name)
			list = append(list, Pattern{Kind: kind, Name: &name, Type: p})
		}
	}
	add(acl.TopicResource, o.topics)
	if (p == acl.Literal && o.cluster) || o.idempotent {
		list = append(list, clusterPattern())
	}
	add(acl.GroupResource, o.groups)
	add(acl.TransactionalIDResource, o.transactionalIDs)
	add(acl.DelegationTokenResource, o.tokens)
	add(acl.UserResource, o.users)
	return list
}

// aclCombinations returns an ACL for each combination of the given operations with the principals and hosts in the flags.
func (o *Options) aclCombinations(operations []acl.Operation) ([]acl.Binding, error) {
	var list []acl.Binding
	add := func(permission acl.Permission, principals, hosts []string) error {
		if len(hosts) == 0 {
			hosts = []string{acl.Wildcard}
		}
		for _, principal := range principals {
			principal = strings.TrimSpace(principal)
			if kind, _, ok := strings.Cut(principal, ":"); !ok || kind == "" {
				return cmdline.Usagef("expected a string in format principalType:principalName but got %s", principal)
			}
			for _, op := range operations {
				for _, host := range hosts {
					list = append(list, acl.Binding{Principal: principal, Host: strings.TrimSpace(host), Operation: op, Permission: permission})
				}
			}
		}
		return nil
	}
	if err := add(acl.Allow, o.AllowPrincipals, o.AllowHosts); err != nil {
		return nil, err
	}
	if err := add(acl.Deny, o.DenyPrincipals, o.DenyHosts); err != nil {
		return nil, err
	}
	return list, nil
}

// namedOperations returns the operations given with --operation, or All if there are none.
func (o *Options) namedOperations() ([]acl.Operation, error) {
	if len(o.operations) == 0 {
		return []acl.Operation{acl.All}, nil
	}
	var list []acl.Operation
	for _, name := range o.operations {
		op, err := ParseOperation(name)
		if err != nil {
			return nil, err
		}
		list = append(list, op)
	}
	return list, nil
}

// GroupedACLs returns the ACLs that the flags describe, grouped by pattern and sorted. If the flags name no principals, the
// groups have no entries. Such a group selects all ACLs of its pattern.
func (o *Options) GroupedACLs(create bool) ([]Group, error) {
	if err := o.checkFlagConflicts(); err != nil {
		return nil, err
	}
	p, err := o.PatternType(create)
	if err != nil {
		return nil, err
	}
	patterns := o.patterns(p)
	if len(patterns) == 0 {
		return nil, &cmdline.UsageError{Message: "You must provide at least one resource: " +
			"--topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>"}
	}
	var named []acl.Operation
	if !o.Producer && !o.Consumer {
		if named, err = o.namedOperations(); err != nil {
			return nil, err
		}
	}
	var groups []Group
	places := map[string]int{} // in groups, by the text of the pattern
	for _, pattern := range patterns {
		operations := named
		switch {
		case o.Producer && pattern.Kind == acl.TopicResource:
			operations = []acl.Operation{acl.Write, acl.Describe, acl.Create}
		case o.Producer && pattern.Kind == acl.TransactionalIDResource:
			operations = []acl.Operation{acl.Write, acl.Describe}
		case o.Producer && o.idempotent && pattern.Kind == acl.ClusterResource:
			operations = []acl.Operation{acl.IdempotentWrite}
		}
		switch {
		case o.Consumer && pattern.Kind == acl.TopicResource:
			operations = append(operations, acl.Read, acl.Describe)
		case o.Consumer && pattern.Kind == acl.GroupResource:
			operations = append(operations, acl.Read)
		}
		if len(operations) == 0 {
			continue
		}
		entries, err := o.aclCombinations(operations)
		if err != nil {
			return nil, err
		}
		i, isKnown := places[pattern.String()]
		if !isKnown {
			i = len(groups)
			places[pattern.String()] = i
			groups = append(groups, Group{Pattern: pattern})
		}
		groups[i].Entries = append(groups[i].Entries, entries...)
	}
	for i := range groups {
		if err := groups[i].normalize(); err != nil {
			return nil, err
		}
		if create && len(groups[i].Entries) == 0 {
			return nil, &cmdline.UsageError{Message: "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs."}
		}
	}
	return groups, nil
}

// OperationNames returns the names of the operations that an ACL can have.
func OperationNames() (names []string) {
	for op := acl.All; op <= acl.TwoPhaseCommit; op++ {
		names = append(names, op.Name())
	}
	return names
}

// Pattern is a resource pattern. When ACLs are listed or deleted, it serves as a filter for resource patterns.
type Pattern struct {
	Kind acl.ResourceType
	Name *string // nil matches any name
	Type acl.PatternType
}

// String formats the pattern as Kafka does.
func (p Pattern) String() string {
	name := "<any>"
	if p.Name != nil {
		name = *p.Name
	}
	return fmt.Sprintf("ResourcePattern(resourceType=%s, name=%s, patternType=%s)", p.Kind, name, p.Type)
}

// filter returns a filter that matches all ACLs of the resource pattern.
func (p Pattern) filter() acl.Filter {
	f := acl.Everything
	f.ResourceType, f.ResourceName, f.PatternType = p.Kind, p.Name, p.Type
	return f
}

// Group holds the ACLs of one resource pattern. Its entries have only principal, host, operation and permission set.
type Group struct {
	Pattern Pattern
	Entries []acl.Binding
}

// normalize sorts the ACLs, removes duplicates, and rejects operations that do not apply to the resource type.
func (g *Group) normalize() error {
	slices.SortFunc(g.Entries, func(a, b acl.Binding) int {
		return cmp.Or(cmp.Compare(b.Permission, a.Permission), strings.Compare(a.Principal, b.Principal),
			cmp.Compare(a.Operation, b.Operation), strings.Compare(a.Host, b.Host))
	})
	g.Entries = slices.Compact(g.Entries)
	supported := g.Pattern.Kind.Operations()
	for i := range g.Entries {
		if op := g.Entries[i].Operation; op != acl.All && !slices.Contains(supported, op) {
			names := []string{acl.All.Name()}
			for _, s := range supported {
				names = append(names, s.Name())
			}
			return &cmdline.UsageError{Message: fmt.Sprintf("ResourceType %s only supports operations %s", g.Pattern.Kind, strings.Join(names, ", "))}
		}
	}
	return nil
}

// Bindings returns the entries of the group as complete ACLs, with the resource pattern filled in.
func (g *Group) Bindings() []acl.Binding {
	list := slices.Clone(g.Entries)
	for i := range list {
		list[i].ResourceType, list[i].ResourceName, list[i].PatternType = g.Pattern.Kind, *g.Pattern.Name, g.Pattern.Type
	}
	return list
}

// Filters returns filters that select exactly the ACLs of the group, or all ACLs of its pattern if the group has none.
func (g *Group) Filters() []acl.Filter {
	if len(g.Entries) == 0 {
		return []acl.Filter{g.Pattern.filter()}
	}
	var list []acl.Filter
	for _, b := range g.Bindings() {
		list = append(list, ops.FilterOf(b))
	}
	return list
}

// EntryText formats an ACL without its pattern, as Kafka does.
func EntryText(b *acl.Binding) string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%s)", b.Principal, b.Host, b.Operation, b.Permission)
}

func clusterPattern() Pattern {
	name := acl.ClusterName
	return Pattern{Kind: acl.ClusterResource, Name: &name, Type: acl.Literal}
}

// ParseOperation parses the name of an operation. Any other name is a usage error.
func ParseOperation(name string) (acl.Operation, error) {
	op := acl.ParseOperation(strings.TrimSpace(name))
	if op < acl.All {
		return 0, cmdline.Usagef("%q is not an operation; valid operations: %s", name, strings.Join(OperationNames(), ", "))
	}
	return op, nil
}

// AnyPatterns is the placeholder of --resource-pattern-type in commands that select ACLs.
const AnyPatterns = "literal|prefixed|any|match"

// SelectedFilters returns filters for the resources and principals that the flags name. If they name none, it matches all ACLs.
// --resource-pattern-type restricts the result even if no resource is named.
func (o *Options) SelectedFilters(p acl.PatternType) []acl.Filter {
	var filters []acl.Filter
	for _, pattern := range o.patterns(p) {
		filters = append(filters, pattern.filter())
	}
	if o.cluster && p != acl.Literal {
		filters = append(filters, clusterPattern().filter()) // o.patterns includes the cluster only for literal patterns
	}
	if len(filters) == 0 {
		all := acl.Everything
		if o.PatternTypeName != "" {
			all.PatternType = p
		}
		filters = append(filters, all)
	}
	if len(o.Principals) == 0 {
		return filters
	}
	var out []acl.Filter
	for _, f := range filters {
		for i := range o.Principals {
			f.Principal = &o.Principals[i]
			out = append(out, f)
		}
	}
	return out
}
