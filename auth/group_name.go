package auth

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	goldap "github.com/go-ldap/ldap/v3"
)

// GroupType is the type with which an ACL names a group of principals, as in Group:ops.
const GroupType = "Group"

var dnEscaper = strings.NewReplacer(`\`, `\\`, `,`, `\,`, `+`, `\+`, `"`, `\"`, `;`, `\;`, `<`, `\<`, `>`, `\>`)

// NormalGroupName returns one spelling for all distinguished names that differ only in case, spaces, escapes, or the order within an
// RDN. It returns any other name as it is. Directories differ in further rules of Unicode, so those could make one group of two.
func NormalGroupName(name string) string {
	mayChange := func(c rune) bool { return lowerCase(c) != c || strings.ContainsRune(` \+";<>`, c) }
	if !strings.ContainsFunc(name, mayChange) || !IsDN(name) {
		return name
	}
	dn, err := goldap.ParseDN(name)
	if err != nil {
		return name
	}
	var rdns []string
	for _, rdn := range dn.RDNs {
		var parts []string
		for _, a := range rdn.Attributes {
			value := strings.Join(strings.FieldsFunc(a.Value, func(c rune) bool { return c == ' ' }), " ")
			if !isAttributeType(a.Type) || strings.ContainsFunc(value, func(c rune) bool { return unicode.IsControl(c) || c == utf8.RuneError }) {
				return name
			}
			if value = dnEscaper.Replace(value); strings.HasPrefix(value, "#") {
				value = `\` + value
			}
			parts = append(parts, strings.Map(lowerCase, a.Type+"="+value))
		}
		slices.Sort(parts)
		rdns = append(rdns, strings.Join(parts, "+"))
	}
	return strings.Join(rdns, ",")
}

// IsDN reports whether the name of a group has the form of a distinguished name, with several parts and no value in BER.
func IsDN(name string) bool {
	kind, rest, _ := strings.Cut(name, "=")
	hasParent := strings.Contains(rest, ",") && strings.Contains(rest, "=")
	return hasParent && isAttributeType(strings.TrimSpace(kind)) && !strings.Contains(strings.ReplaceAll(name, " ", ""), "=#")
}

// IsSID reports whether the name of a group has the form of a SID. [Account] adds the domain to that of a built-in group.
func IsSID(name string) bool {
	sid, _, hasDomain := strings.Cut(name, "@")
	parts, ok := strings.CutPrefix(sid, "S-1-")
	if !ok || strings.Trim(parts, "0123456789-") != "" {
		return false
	}
	if strings.HasPrefix(sid, builtinSIDPrefix) {
		return IsAccountName(name)
	}
	return !hasDomain
}

func isAttributeType(text string) bool {
	return text != "" && strings.Trim(strings.Map(upperASCII, text), "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.") == ""
}

// lowerCase keeps a character such as the Kelvin sign, whose lower case belongs to another letter.
func lowerCase(c rune) rune {
	if lower := unicode.ToLower(c); unicode.ToUpper(lower) == c {
		return lower
	}
	return c
}
