package kerberos

import (
	"slices"
	"strings"
	"unicode"
)

// unknownRealm stands for all realms that no rule names.
const unknownRealm = "ANY.OTHER.REALM"

// ExampleOutside looks for a name that the rules map to a user, and whose realm is none of the given ones.
//
// A rule cannot be run backwards. So ExampleOutside tries the names that can be made of the user and of the words in a rule's
// pattern. A name that it returns is always a true example, but it can miss one that only an unusual pattern admits.
func (r *Rules) ExampleOutside(realms []string, user string) (example Name, exists bool) {
	for i := range r.rules {
		for _, n := range r.rules[i].candidates(user) {
			if slices.Contains(realms, n.Realm) {
				continue
			}
			if mapped, err := r.User(n); err == nil && mapped == user {
				return n, true
			}
		}
	}
	return Name{}, false
}

// candidates returns names that this rule may map to a user.
func (r *rule) candidates(user string) (names []Name) {
	if r.defaultRealm != "" {
		return []Name{{Service: user, Realm: r.defaultRealm}}
	}
	m := ruleText().FindStringSubmatch(r.text)
	patterns := strings.NewReplacer(".*", " ", ".+", " ", `\`, "").Replace(m[4] + " " + m[6])
	words := strings.FieldsFunc(patterns, func(c rune) bool {
		return !unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune("._-", c)
	})
	realms := []string{unknownRealm}
	for _, word := range words {
		if word[0] == '.' { // the pattern admits the realms below a domain
			word = "ANY" + word
		}
		realms = append(realms, word)
	}
	hosts := []string{""}
	if r.components == 2 {
		hosts = append([]string{"host"}, words...)
	}
	for _, realm := range realms {
		for _, service := range append([]string{user}, words...) {
			for _, host := range hosts {
				parts := []string{realm, service, host}
				if host == "" {
					parts = parts[:2]
				}
				if mapped, _, _ := r.apply(parts); mapped == user {
					names = append(names, Name{Service: service, Host: host, Realm: realm})
				}
			}
		}
	}
	return names
}
