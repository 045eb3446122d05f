package acl

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/barnabas-broker/barnabas/auth"
)

// MistakenMember is a member of barnabas.acl.principal.groups whose form can match no client. The person whom it was meant to name is
// not in the group, so a Deny for the group does not apply to that person.
type MistakenMember struct {
	Group  string `json:"group"`
	Member string `json:"member"`
}

// Error says what is wrong with the member.
func (m MistakenMember) Error() string {
	return fmt.Sprintf("the member %.200q of group %.200q matches no client: %s", m.Member, m.Group, memberMistake(auth.ParsePrincipal(m.Member)))
}

// MistakenMembers returns the sorted mistakes in a value of barnabas.acl.principal.groups. A value that [ParseGroups] rejects has none.
func MistakenMembers(text string) (found []MistakenMember) {
	byMember, _ := ParseGroups(text)
	for member, groups := range byMember {
		if memberMistake(member) == "" {
			continue
		}
		for _, group := range groups {
			found = append(found, MistakenMember{Group: group.Name, Member: member.String()})
		}
	}
	slices.SortFunc(found, func(a, b MistakenMember) int { return strings.Compare(a.Group+"="+a.Member, b.Group+"="+b.Member) })
	return slices.Compact(found)
}

// CheckNewMembers returns the first mistake of a value that is not among those in force. A mistake in force stays, because the
// rejection of its whole list would end the Denies of all other members.
func CheckNewMembers(text string, inForce []MistakenMember) error {
	isInForce := map[MistakenMember]bool{}
	for _, m := range inForce {
		isInForce[m] = true
	}
	for _, m := range MistakenMembers(text) {
		if !isInForce[m] {
			return m
		}
	}
	return nil
}

// Patterns for a name that has swallowed the text after it. A subject has commas and spaces too, but no type of a principal after them.
var (
	nextMember = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`[,\s](?i:user|group|account):|=(User|Group|Account):|,$`)
	})
	nextLine = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`([a-z]\.[a-z]+|listeners)\s*=|\\$`) })
	comment  = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\s#(\s|$|[a-zA-Z])`) })
)

// memberMistake returns why a member can match no client, or "".
func memberMistake(who auth.Principal) string {
	isInvisible := func(r rune) bool {
		return unicode.In(r, unicode.Cc, unicode.Cf) && !unicode.Is(unicode.Join_Control, r)
	}
	switch {
	case strings.Contains(who.String(), "${"):
		return "" // the check of a start reports a reference that is not resolved
	case nextMember().MatchString(who.Name):
		return "a | separates members, and a ; separates groups"
	case nextLine().MatchString(who.Name):
		return "it has a backslash at its end, or a backslash has joined the next line to it"
	case comment().MatchString(who.Name):
		return "a comment needs a line of its own"
	case strings.HasPrefix(who.Name, `"`), strings.HasPrefix(who.Name, "'") && strings.HasSuffix(who.Name, "'"):
		return "a name is written without quotes"
	case strings.ContainsFunc(who.Name, isInvisible):
		return "it has an invisible character"
	case who == wildcardPrincipal:
		return "a * is no wildcard in a group"
	}
	mistake := PrincipalMistake(who.String())
	if mistake == "" && !who.IsUserOrAccount() && who.Type != GroupPrincipalType {
		return "the types of principals are User, Account and Group"
	}
	return mistake
}
