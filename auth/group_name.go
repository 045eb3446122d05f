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

// NormalGroupName returns the normal form of a group's name, so that an ACL and a login match even if they spell a distinguished
// name (DN) differently. For example, "CN=Ops, DC=Example" becomes "cn=ops,dc=example". DNs have the same normal form if they
// differ only in case, spaces, escapes, or the order of the attributes within one component (RDN). A name that is not a DN is
// returned unchanged.
//
// No further Unicode normalization is applied. Directories differ in those rules, so applying them could merge two groups that a
// directory keeps apart.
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

// IsDN reports whether a group's name looks like a distinguished name with at least two components. It returns false if a value
// is written as hexadecimal BER, as in CN=#0403616263.
func IsDN(name string) bool {
	kind, rest, _ := strings.Cut(name, "=")
	hasParent := strings.Contains(rest, ",") && strings.Contains(rest, "=")
	return hasParent && isAttributeType(strings.TrimSpace(kind)) && !strings.Contains(strings.ReplaceAll(name, " ", ""), "=#")
}

// IsSID reports whether a group's name has the form of a Windows security identifier (SID). The SID of a built-in group must end
// with @DOMAIN, which [Account] appends. Any other SID must have no domain.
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

// lowerCase returns the lower case of c, unless converting the result back to upper case gives a different character. For example, the
// lower case of the Kelvin sign is k, whose upper case is the letter K. lowerCase leaves the Kelvin sign unchanged, because it would
// otherwise become equal to that letter.
func lowerCase(c rune) rune {
	if lower := unicode.ToLower(c); unicode.ToUpper(lower) == c {
		return lower
	}
	return c
}
