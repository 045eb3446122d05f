package mirror

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// unmatchedPrefix makes SourceGroup:ops of Group:ops. No client has that type. Such an ACL takes the place of one that cannot be
// copied, because a resource without any ACL would be open under allow.everyone.if.no.acl.found.
const unmatchedPrefix = "Source"

// The reasons why an ACL cannot have its effect here, each with its repair. They name no principal, because the status has them.
const (
	hiddenList    = "the groups of the source cannot be read: give the mirror's user DescribeConfigs on the source cluster"
	largeList     = "the members of groups need too many ACLs: give these groups the source's members in " + metadata.PrincipalGroupsKey + " here"
	takenName     = "a group of the source's logins has the name of one in " + metadata.PrincipalGroupsKey + " here: rename this cluster's group"
	unknownName   = "no login here has a group or an account that the source denies: configure the source's directory, claims or groups here"
	uncheckedName = "the directory here cannot check a name that the source denies: `barnabas acl lint` shows the reason"
	widerGroups   = "only this cluster counts primary groups: set " + config.LDAPLookupKey + " at the source too"
	weakerLogins  = "a way to log in lacks its groups here, and not at the source: configure it as there; `barnabas security report` lists the listeners"
)

// principalMap decides which principals an ACL of the source gets here. It is pure.
//
// A group of the source's list is replaced by its members, unless this cluster's list has the same. So the definition changes
// together with the ACLs, outlasts the source, and gives no member a permission of this cluster's own groups.
type principalMap struct {
	source, here *facts.Summary // source is nil if it is not known
	// listProblem says why no group can be replaced by its members. It is empty for Apache Kafka, which has no list.
	listProblem string
	// unmatched has the denied principals that a login can have at the source, and not here.
	unmatched map[string]bool
	// unchecked has the denied principals that the directory here cannot check now. Their resources stay closed if they are.
	unchecked map[string]bool
	closed    map[acl.Resource]bool
}

func membersAt(site *facts.Summary, group string) []string {
	if site == nil || site.Authorizer == nil {
		return nil
	}
	return site.Authorizer.Groups[group]
}

// dependsOnSite reports whether the settings of a cluster decide whom a principal matches.
func dependsOnSite(principal string) bool {
	who := auth.ParsePrincipal(principal)
	return who.Type == auth.GroupType || who.IsAccount()
}

func isOfDirectory(who auth.Principal) bool {
	return slices.Contains(facts.SourcesOf(who), auth.FromLDAP)
}

// translate returns at least one principal. With a problem, an Allow grants less than at the source, and a Deny must close its resource.
func (m *principalMap) translate(principal string, permission acl.Permission) (principals []string, problem string) {
	if !dependsOnSite(principal) {
		return []string{principal}, ""
	}
	members := membersAt(m.source, principal)
	for _, name := range append([]string{principal}, members...) {
		isCopied, reason := m.translateLogin(name, permission)
		if isCopied {
			principals = append(principals, name)
		}
		problem = cmp.Or(problem, reason)
	}
	mayBeListed := len(members) > 0 || (m.source == nil && !isOfDirectory(auth.ParsePrincipal(principal)))
	allowsMore := permission == acl.Allow && slices.ContainsFunc(members, m.isWiderHere)
	switch {
	case len(members) > 0 && slices.Equal(members, membersAt(m.here, principal)) && !allowsMore:
		principals = []string{principal}
		if permission == acl.Allow {
			problem = ""
		}
	case mayBeListed && m.listProblem != "":
		principals, problem = nil, m.listProblem
	}
	if len(principals) == 0 {
		principals = []string{unmatchedPrefix + principal}
	}
	return principals, problem
}

// translateLogin decides on a name as far as logins have it, without the source's list.
func (m *principalMap) translateLogin(name string, permission acl.Permission) (isCopied bool, problem string) {
	if !dependsOnSite(name) {
		return name != acl.WildcardPrincipal, "" // in a list it matches no client
	}
	who, isListedHere := auth.ParsePrincipal(name), len(membersAt(m.here, name)) > 0
	switch {
	case m.source != nil && !m.source.HasGroupsFrom(facts.SourcesOf(who)...):
		// No login at this broker of the source has the name. A Deny stays, because another broker may differ.
		return permission == acl.Deny && !isListedHere && len(membersAt(m.source, name)) == 0, ""
	case permission == acl.Allow && isListedHere && m.source != nil:
		return false, takenName
	case permission == acl.Allow && m.isWiderHere(name):
		return false, widerGroups
	case permission == acl.Allow:
		return true, ""
	case m.unmatched[name]:
		return true, unknownName
	case m.hasWeakerLogin(who):
		return true, weakerLogins
	}
	return true, ""
}

// isWiderHere reports whether a group of the directory has its primary members here, and not at the source.
func (m *principalMap) isWiderHere(principal string) bool {
	who := auth.ParsePrincipal(principal)
	if m.source == nil || who.Type != auth.GroupType || !auth.IsDN(who.Name) {
		return false
	}
	isTied := func(l facts.Listener) bool { return l.IsTied }
	return slices.ContainsFunc(m.here.Listeners, isTied) && !slices.ContainsFunc(m.source.Listeners, isTied)
}

// hasWeakerLogin reports whether a way to log in escapes a Deny here, and does not at the source.
func (m *principalMap) hasWeakerLogin(who auth.Principal) bool {
	source := cmp.Or(m.source, new(facts.Summary))
	if isOfDirectory(who) && (m.source == nil || source.HasGroupsFrom(auth.FromLDAP, auth.FromPAC)) {
		if m.source != nil && !m.here.HasGroupsFrom(auth.FromLDAP, auth.FromPAC) {
			return true
		}
		if slices.ContainsFunc(m.here.Listeners, func(l facts.Listener) bool { return hasOwnGap(l, source.Listeners) }) {
			return true
		}
	}
	if who.IsAccount() { // unlike a DN or a SID, it cannot come from a token or a certificate
		return false
	}
	isWeaker := func(login, groups string) bool {
		return source.HasGroupsFrom(groups) && m.here.HasLoginWithout(login, groups) && !source.HasLoginWithout(login, groups)
	}
	return isWeaker(auth.MechanismOAuthBearer, auth.FromToken) || isWeaker("certificate", auth.FromCertificate)
}

// hasOwnGap reports whether a login lacks the directory's groups at a listener, and not at the source. The source's listener of the
// same name decides if it has a directory, so that a gap between its brokers excuses none for clients here.
func hasOwnGap(l facts.Listener, source []facts.Listener) bool {
	var known []string
	for _, theirs := range source {
		if theirs.Name == l.Name && slices.Contains(theirs.GroupsFrom, auth.FromLDAP) {
			known = theirs.WithoutDirectoryGroups
			break
		}
		known = append(known, theirs.WithoutDirectoryGroups...)
	}
	return slices.ContainsFunc(l.WithoutDirectoryGroups, func(login string) bool { return login != facts.LocalUsers && !slices.Contains(known, login) })
}
