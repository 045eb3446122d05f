package acl

import (
	"slices"
	"strings"
)

// Finding is one thing about an ACL that its author may not want.
type Finding struct {
	Kind    string // one of the constants below
	Binding *Binding
	Other   *Binding // the ACL that causes the finding, if any
	Text    string
}

// The kinds of findings.
const (
	Inert        = "inert"      // it can never match
	Shadowed     = "shadowed"   // another ACL makes it useless
	TooWide      = "wide"       // it allows more than its author probably meant
	HalfDeny     = "half-deny"  // it denies less than it seems to
	Misfit       = "misfit"     // the operation means nothing on the resource
	MissingTopic = "homeless"   // it is for a topic that does not exist
	Incomplete   = "incomplete" // it needs a second ACL to be of use
	Idle         = "unused"     // it has never determined a decision
)

// AuditTopic stands for the audit log in an ACL. No such topic has to exist, and no consumer group reads it.
const AuditTopic = "__barnabas_audit"

// LintOptions give Lint information beyond the ACLs themselves.
type LintOptions struct {
	// TopicExists, if set, is called for the topic of each literal topic ACL.
	TopicExists func(name string) bool
	// HidesTokenSecrets is true if a principal that may describe a delegation token does not see the token's secret
	// (barnabas.delegation.token.hide.hmac).
	HidesTokenSecrets bool
	// ProtectedTopics are those of [Options].
	ProtectedTopics []string
}

// Lint looks for ACLs that do nothing, or more than their author probably meant. Findings come
// in the order of [Binding.Compare].
func (s *Snapshot) Lint(o LintOptions) []Finding {
	var found []Finding
	all := s.Matching(&Everything)
	index := newShadowIndex(all)
	groupReaders := map[string]bool{}
	for _, b := range all {
		if b.ResourceType == GroupResource && b.Permission == Allow && (b.Operation == Read || b.Operation == All) {
			groupReaders[b.Principal] = true
		}
	}
	for _, b := range all {
		add := func(kind string, other *Binding, text string) {
			found = append(found, Finding{Kind: kind, Binding: b, Other: other, Text: text})
		}
		s.lintSingleACL(b, o, add)
		candidates := index.candidates(b)
		if other := findShadowing(b, o.mayReplace(b, candidates)); other != nil {
			add(Shadowed, other, "another ACL already decides every request that this one matches")
		}
		if b.Permission == Deny && (b.Operation == Read || b.Operation == Write) && !deniesDescribe(b, candidates) {
			add(HalfDeny, nil, "denies "+b.Operation.Name()+" but not Describe: names and offsets stay visible if Describe is otherwise allowed")
		}
		readsRecords := b.ResourceType == TopicResource && b.Permission == Allow && b.Operation == Read && b.ResourceName != AuditTopic
		if readsRecords && !groupReaders[b.Principal] && !groupReaders[WildcardPrincipal] {
			add(Incomplete, nil, "may read the topic, but no group: a consumer that joins a group or commits offsets is denied")
		}
		if o.TopicExists != nil && b.ResourceType == TopicResource && b.PatternType == Literal && b.ResourceName != Wildcard && !o.TopicExists(b.ResourceName) {
			add(MissingTopic, nil, "there is no topic of that name")
		}
	}
	slices.SortStableFunc(found, func(a, b Finding) int { return a.Binding.Compare(b.Binding) })
	return found
}

// lintSingleACL finds the faults that one ACL has regardless of the others.
func (s *Snapshot) lintSingleACL(b *Binding, o LintOptions, add func(kind string, other *Binding, text string)) {
	if h, ok := parseHost(b.Host); !ok {
		add(Inert, nil, "its host is neither an IP address nor a network: host names never match")
	} else if h.address.Is6() && HostText(h.address) != b.Host {
		add(Inert, nil, "Apache Kafka matches this address only if it is written as "+HostText(h.address)+"; Barnabas accepts any notation")
	}
	if mistake := PrincipalMistake(b.Principal); mistake != "" {
		add(Inert, nil, mistake)
	}
	if b.PatternType == Literal && strings.HasSuffix(b.ResourceName, "*") && b.ResourceName != Wildcard && b.ResourceType != UserResource {
		add(Inert, nil, "a * at the end of a literal name is not a wildcard: did you mean a prefixed ACL?")
	}
	if b.PatternType == Prefixed && b.ResourceName == Wildcard {
		add(Inert, nil, "a prefixed * covers only names that begin with a star: did you mean a literal *?")
	}
	if b.Operation != All && !slices.Contains(b.ResourceType.Operations(), b.Operation) && b.Operation.impliedOperations() == 0 {
		add(Misfit, nil, b.Operation.Name()+" has no effect on a "+b.ResourceType.Name())
	}
	if b.Permission != Allow {
		return
	}
	everything := b.PatternType == Literal && b.ResourceName == Wildcard
	changes := slices.Contains([]Operation{All, Write, Delete, Alter, AlterConfigs}, b.Operation)
	readsTopics := b.ResourceType == TopicResource && b.Operation == Read
	switch gain := b.privilegeEscalation(o); {
	case b.Principal == WildcardPrincipal && b.Operation != Describe && b.Operation != DescribeConfigs:
		add(TooWide, nil, "allows "+b.Operation.Name()+" to all principals, including anonymous connections")
	case gain != "":
		add(TooWide, nil, gain)
	case everything && (changes || readsTopics):
		add(TooWide, nil, "allows "+b.Operation.Name()+" on every "+b.ResourceType.Name()+", internal ones included")
	case b.PatternType == Prefixed && len(b.ResourceName) < 2:
		add(TooWide, nil, "the prefix is one character")
	}
}

// privilegeEscalation explains how the ALLOW b lets its principal gain further permissions, for example by logging in as another user. It
// returns "" if there is no such way.
func (b *Binding) privilegeEscalation(o LintOptions) string {
	allows := func(t ResourceType, op Operation) bool {
		return b.ResourceType == t && (b.Operation.namedOperations()|b.Operation.impliedOperations())&(1<<op) != 0
	}
	switch {
	case allows(ClusterResource, Alter), allows(ClusterResource, ClusterAction):
		return b.Operation.Name() + " on the cluster gives the permissions of a broker or an administrator"
	case allows(ClusterResource, AlterConfigs):
		return "AlterConfigs on the cluster can change trust stores and the users of PLAIN, and so log in as a super user"
	case allows(UserResource, CreateTokens):
		return "can create a delegation token that logs in as that user, with all its permissions"
	case !o.HidesTokenSecrets && (allows(UserResource, DescribeTokens) || allows(DelegationTokenResource, Describe)):
		return "gets the secrets of delegation tokens, which log in as their owners, unless barnabas.delegation.token.hide.hmac is true"
	}
	return ""
}

// mayReplace returns the candidates that could make b useless. An Allow for * or a prefix does not give what one with the name of a
// protected topic or of the audit log gives. An operator who deleted the latter as shadowed would lock its principal out.
func (o *LintOptions) mayReplace(b *Binding, candidates []*Binding) []*Binding {
	isProtected := b.ResourceName == AuditTopic || slices.Contains(o.ProtectedTopics, b.ResourceName)
	if !isProtected || b.ResourceType != TopicResource || b.PatternType != Literal {
		return candidates
	}
	return slices.DeleteFunc(slices.Clone(candidates), func(c *Binding) bool {
		return c.Permission == Allow && (c.PatternType != Literal || c.ResourceName != b.ResourceName)
	})
}

// findShadowing returns another ACL that makes b useless, or nil. Such an ACL matches every request that b matches. It either has the
// same permission as b, or is a DENY, which overrides an ALLOW.
func findShadowing(b *Binding, candidates []*Binding) *Binding {
	for _, c := range candidates {
		if *c == *b || !c.includes(b) {
			continue
		}
		isSame := c.Permission == b.Permission && c.PatternType == b.PatternType && c.ResourceName == b.ResourceName && b.includes(c)
		if isSame && b.Compare(c) < 0 {
			continue // of two equivalent ACLs, report only one
		}
		if c.Permission == Deny && b.Permission == Allow && c.Operation != All && b.Operation.impliedOperations() != 0 {
			continue // for example, an ALLOW of Read still allows Describe, even if Read is denied
		}
		if c.Permission == b.Permission || c.Permission == Deny {
			return c
		}
	}
	return nil
}

// Implied returns the ACLs that allow nothing beyond another ACL, such as one for Describe beside one for Read.
func (s *Snapshot) Implied() map[Binding]bool {
	all, implied := s.Matching(&Everything), map[Binding]bool{}
	index := newShadowIndex(all)
	for _, b := range all {
		implied[*b] = b.Permission == Allow && slices.ContainsFunc(index.candidates(b), func(c *Binding) bool {
			wider := *c
			if c.Operation.impliedOperations()&(1<<b.Operation) != 0 {
				wider.Operation = b.Operation
			}
			return *c != *b && c.Permission == Allow && wider.includes(b)
		})
	}
	return implied
}

// includes reports whether b applies wherever other does. The caller has checked that b's pattern covers other's name.
func (b *Binding) includes(other *Binding) bool {
	wide, _ := parseHost(b.Host)
	narrow, _ := parseHost(other.Host)
	coversPrincipal := b.Principal == other.Principal || b.Principal == WildcardPrincipal
	coversHost := b.Host == other.Host || wide.includes(&narrow)
	coversOperation := b.Operation == other.Operation || b.Operation == All
	if !coversPrincipal || !coversHost || !coversOperation {
		return false
	}
	if other.PatternType == Literal && other.ResourceName == Wildcard {
		return b.PatternType == Literal && b.ResourceName == Wildcard
	}
	if b.PatternType == Prefixed {
		return true // b's name is a prefix of other's name, so b covers other whether other is literal or prefixed
	}
	return b.ResourceName == Wildcard || (other.PatternType == Literal && other.ResourceName == b.ResourceName)
}

func deniesDescribe(b *Binding, candidates []*Binding) bool {
	describe := *b
	describe.Operation = Describe
	for _, c := range candidates {
		if c.Permission == Deny && c.includes(&describe) {
			return true
		}
	}
	return false
}
