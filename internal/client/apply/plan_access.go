package apply

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func (p *planner) planUsers() {
	declared, uncompared, renewed := map[Login]bool{}, map[string]bool{}, map[string]bool{}
	existing := map[string]bool{}
	for login := range p.state.Credentials {
		existing[login.User] = true
	}
	for _, c := range p.declared.Credentials {
		declared[c.Login] = true
		renewed[c.User] = slices.Contains(p.options.SetPasswords, c.User)
		old, exists := p.state.Credentials[c.Login]
		c.Iterations = cmp.Or(c.Iterations, old, ops.ScramDefaultIterations)
		change := Change{Action: actionFor(exists), Kind: "user", Name: c.Login.String(), step: setCredential, at: c.At, credential: c}
		switch {
		case !exists:
		case c.Iterations != old:
			change.Details = []string{fmt.Sprintf("iterations: %d -> %d", old, c.Iterations), "the password is set again"}
		case renewed[c.User]:
			change.Details = []string{"the password is set again"}
		default:
			uncompared[c.User] = true
			continue
		}
		if mistake := ops.UserNameMistake(c.User); mistake != "" && !existing[c.User] {
			p.problems.Add(c.At, "%s", mistake)
		}
		change.isNewUser = !existing[c.User]
		isForeign := len(p.options.Prune) > 0 && !p.options.Prune.has(c.User)
		if isForeign && existing[c.User] && !renewed[c.User] {
			p.problems.Add(c.At, "user %s exists outside the prefixes, and this entry would set its password; to allow that, add --set-password", c.User)
		}
		p.add(change)
	}
	if len(uncompared) > 0 {
		p.Notes = append(p.Notes, "passwords of existing users are not compared; --set-password USER sets one again")
	}
	for _, name := range p.options.SetPasswords {
		if !renewed[name] {
			p.problems.Add(Position{}, "cannot set the password of %s: the files have no such user", name)
		}
	}
	for _, login := range slices.SortedFunc(maps.Keys(p.state.Credentials), Login.compare) {
		switch {
		case declared[login]:
		case !p.options.Prune.has(login.User):
			if renewed[login.User] {
				p.problems.Add(Position{}, "user %s would keep its old password; add this mechanism to the files, or delete it", login)
			}
			if _, isDeclared := p.declared.Users[login.User]; isDeclared {
				p.Undeclared = append(p.Undeclared, "user "+login.String())
			}
		case login.User == p.options.User:
			p.problems.Add(Position{}, "the plan would delete user %s, which runs it; declare the user, or log in as another", login)
		default:
			p.losesPassword[login.User] = true
			p.add(Change{Action: Delete, Kind: "user", Name: login.String(), step: deleteCredential, credential: Credential{Login: login}})
		}
	}
}

func (p *planner) planACLs() {
	if p.state.HasNoAuthorizer && len(p.declared.ACLs) > 0 {
		p.problems.Add(p.declared.ACLs[0].At, "the cluster has no authorizer, so ACLs would protect nothing; set authorizer.class.name on its brokers")
	}
	declared, principals := make(map[acl.Binding]bool, len(p.declared.ACLs)), map[string]bool{}
	for _, a := range p.declared.ACLs {
		declared[a.Binding], principals[a.Principal] = true, true
		if p.state.ACLs[a.Binding] {
			continue
		}
		if mistake := ops.ACLMistake(&a.Binding); mistake != "" {
			p.problems.Add(a.At, "%s", mistake)
		}
		c := Change{Action: Create, Kind: "acl", Name: ops.FormatACL(&a.Binding), step: createAllow, at: a.At, acl: a.Binding}
		if a.Permission == acl.Deny {
			c.step = createDeny
		}
		p.add(c)
	}
	var surplus []acl.Binding
	for b := range p.state.ACLs {
		if !declared[b] {
			surplus = append(surplus, b)
		}
	}
	slices.SortFunc(surplus, compareACLs)
	var ofOthers []acl.Binding
	for i := range surplus {
		if !p.planSurplusACL(&surplus[i], principals) {
			ofOthers = append(ofOthers, surplus[i])
		}
	}
	p.planSharedACLs(ofOthers)
}

// planSurplusACL deletes an ACL that the files lack, or reports it. It returns false if neither the resource nor the
// principal belongs to the files. principals has those of the declared ACLs.
func (p *planner) planSurplusACL(b *acl.Binding, principals map[string]bool) bool {
	who := auth.ParsePrincipal(b.Principal)
	user, isUser := who.Name, who.IsUserOrAccount()
	_, isDeclared := p.declared.Users[user]
	if who.IsAccount() {
		isDeclared = principals[b.Principal] // it has no password here, so its ACLs declare it
	}
	isOfDeclaredUser := isUser && isDeclared
	// The name of a login does not show which account runs the plan, so an account loses no ACL outside the prefixes.
	mayPruneUser := p.options.Prune.hasUser(user) && len(p.options.Confine) == 0 && user != p.options.User && !who.IsAccount()
	isInside := p.options.Prune.hasACL(b)
	isOfDeletedUser := who.Type == "User" && !isDeclared && p.losesPassword[user]
	// A user has no password to delete if it has a certificate, or if an earlier run has deleted the password.
	isOfAbsentUser := isUser && !isDeclared && p.options.Prune.hasUser(user) && !principals[b.Principal] && user != p.options.User
	// Other files may own the resource, and a denial must stay for a user that can log in by another mechanism.
	goesWithUser := isOfDeletedUser && mayPruneUser && b.Permission == acl.Allow && !canBeOwned(b)
	switch {
	case isInside || (isOfDeclaredUser && mayPruneUser) || goesWithUser:
		c := Change{Action: Delete, Kind: "acl", Name: ops.FormatACL(b), step: deleteAllow, acl: *b}
		if b.Permission == acl.Deny {
			c.step = deleteDeny
			c.requireConfirmation(b.ResourceName, "deny", "the end of a denial can give access")
		} else if !isInside && canBeOwned(b) {
			c.requireConfirmation(b.ResourceName, "allow", "its resource is outside the prefixes, so other files may declare it")
		}
		p.add(c)
	case isOfDeclaredUser:
		p.Undeclared = append(p.Undeclared, "acl "+ops.FormatACL(b))
	case isOfDeletedUser || isOfAbsentUser:
		p.Leftover = append(p.Leftover, "acl "+ops.FormatACL(b))
	default:
		return false
	}
	return true
}

func compareACLs(a, b acl.Binding) int { return a.Compare(&b) }
