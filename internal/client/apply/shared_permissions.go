package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
)

// A user also has permissions that no ACL with its name gives: those of User:*, of its groups, and of a super user. This file
// compares them with the files.

// Authorizers is what the settings of the brokers add to the ACLs. If brokers differ, it has what any of them has.
type Authorizers struct {
	SuperUsers map[string]bool     // by principal
	Members    map[string][]string // the principals in each group, such as Group:ops
	// Gaps says why any user may have permissions that cannot be listed. Each is a note of a plan.
	Gaps []string
}

// readAuthorizers asks each broker. It needs Describe and DescribeConfigs on the cluster, and notes a gap without them.
func (s *State) readAuthorizers(ctx context.Context, a *ops.Admin) {
	s.Authorizers = Authorizers{SuperUsers: map[string]bool{}, Members: map[string][]string{}}
	for _, id := range s.brokers {
		resp, err := adminapi.SecurityFacts.Call(ctx, a.Raw.Broker(int(id)), adminapi.None{})
		switch {
		case errors.Is(err, kerr.ClusterAuthorizationFailed):
			s.Authorizers.addGap("super users and groups are not compared: that needs Describe and DescribeConfigs on the cluster")
			return
		case errors.Is(err, adminapi.ErrNotSupported):
			s.Authorizers.addGap("super users are not compared, because Apache Kafka's brokers do not show them")
		case err != nil || resp == nil:
			s.Authorizers.addGap(fmt.Sprintf("the super users and groups of broker %d are not compared: %v", id, cmp.Or(err, errEmptyResponse)))
		default:
			s.Authorizers.add(resp.Authorizer)
		}
	}
}

var errEmptyResponse = errors.New("its response is empty")

// add adds the settings of one broker. They are nil if it has no authorizer.
func (a *Authorizers) add(settings *facts.Authorizer) {
	if settings == nil {
		a.addGap("every user has all permissions on a broker without an authorizer")
		return
	}
	if settings.DryRun {
		a.addGap("every user has all permissions, because of barnabas.acl.dry.run")
	}
	if settings.AllowEveryone {
		a.addGap("every user has all permissions on resources without an ACL, because of allow.everyone.if.no.acl.found")
	}
	for _, principal := range settings.SuperUsers {
		a.SuperUsers[principal] = true
	}
	for group, members := range settings.Groups {
		a.Members[group] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.Members[group], members))))
	}
}

func (a *Authorizers) addGap(note string) {
	if !slices.Contains(a.Gaps, note) {
		a.Gaps = append(a.Gaps, note)
	}
}

// parseMembers reads a value of [metadata.PrincipalGroupsKey]. An invalid one has no groups; the brokers reject it.
func parseMembers(text string) map[string][]string {
	groups, _ := acl.ParseGroups(text)
	return facts.NewAuthorizer(acl.Options{Groups: groups}).Groups
}

// membersAfter returns the members of the groups as they are after the plan.
func (p *planner) membersAfter() map[string][]string {
	if v, isDeclared := p.declared.Settings[metadata.PrincipalGroupsKey]; isDeclared {
		return parseMembers(v.Text)
	}
	return p.state.Authorizers.Members
}

// principalsOf returns the principals whose ACLs apply to one of the users or accounts: their own, User:* and their groups.
func principalsOf(users []string, members map[string][]string, accounts ...string) map[string]bool {
	own := map[string]bool{}
	for _, principal := range accounts {
		own[principal] = true
	}
	for _, name := range users {
		own["User:"+name] = true
	}
	all := maps.Clone(own)
	all[acl.WildcardPrincipal] = len(own) > 0
	for group, principals := range members {
		all[group] = slices.ContainsFunc(principals, func(principal string) bool { return own[principal] })
	}
	return all
}

// planSuperUsers reports the declared users that are super users without a mark in the files.
func (p *planner) planSuperUsers() {
	known := &p.state.Authorizers
	for _, name := range slices.Sorted(maps.Keys(p.declared.Users)) {
		switch is, isMarked := known.SuperUsers["User:"+name], p.declared.InSuperUsers[name]; {
		case is && !isMarked:
			p.Undeclared = append(p.Undeclared, "super user "+name)
		case isMarked && !is && len(known.Gaps) == 0:
			p.Notes = append(p.Notes, "user "+name+" is not in super.users; only the settings of the brokers can change that")
		}
	}
	accounts := p.declared.accounts()
	for _, account := range accounts {
		if known.SuperUsers[account] { // the files have no mark for it
			p.noteUnknownPermissions(account + " has all permissions, because it is in super.users")
		}
	}
	if len(p.declared.Users)+len(accounts) > 0 {
		p.noteUnknownPermissions(known.Gaps...)
	}
}

// planSharedACLs reports those of the kept ACLs that allow a declared user something, and are for another principal.
func (p *planner) planSharedACLs(kept []acl.Binding) {
	accounts := p.declared.accounts()
	applies := principalsOf(slices.Collect(maps.Keys(p.declared.Users)), p.membersAfter(), accounts...)
	hasOtherGroup := false
	for i := range kept {
		switch b := &kept[i]; {
		case b.Permission != acl.Allow:
		case applies[b.Principal]:
			p.Undeclared = append(p.Undeclared, "acl "+ops.FormatACL(b))
		case strings.HasPrefix(b.Principal, acl.GroupPrincipalType+":"):
			hasOtherGroup = true
		}
	}
	withPassword := map[string]bool{}
	for _, c := range p.declared.Credentials {
		withPassword[c.User] = true
	}
	if hasOtherGroup && len(withPassword) < len(p.declared.Users) {
		p.noteUnknownPermissions("the groups that a user gets from its certificate or access token are not compared")
	}
	if hasOtherGroup && len(accounts) > 0 {
		p.noteUnknownPermissions("the groups that an account has in its directory are not compared")
	}
}

// accounts returns the principals of the accounts that the ACLs name.
func (d *Declaration) accounts() (all []string) {
	for _, a := range d.ACLs {
		if auth.ParsePrincipal(a.Principal).IsAccount() {
			all = append(all, a.Principal)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *planner) noteUnknownPermissions(notes ...string) {
	p.Notes = append(p.Notes, notes...)
	p.HasUnknownPermissions = p.HasUnknownPermissions || len(notes) > 0
	// A cluster without an authorizer has no permissions that the files could declare.
	p.IsIncomplete = p.IsIncomplete || (p.HasUnknownPermissions && !p.state.HasNoAuthorizer)
}

// confirmEndOfGroupDenials asks for a confirmation of each denial whose group loses a member.
func (p *planner) confirmEndOfGroupDenials(c *Change) {
	before, after := p.state.Authorizers.Members, p.membersAfter()
	if old := p.state.Settings[metadata.PrincipalGroupsKey]; old != nil { // it overrides the file of each broker
		before = parseMembers(*old)
	}
	shrinks := map[string]bool{}
	for group, members := range before {
		shrinks[group] = slices.ContainsFunc(members, func(member string) bool { return !slices.Contains(after[group], member) })
	}
	for _, b := range slices.SortedFunc(maps.Keys(p.state.ACLs), compareACLs) {
		if b.Permission == acl.Deny && shrinks[b.Principal] {
			c.requireConfirmation(b.ResourceName, "deny", "a member leaves a group that has a denial")
		}
	}
}
