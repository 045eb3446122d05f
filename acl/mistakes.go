package acl

import (
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// PrincipalMistake checks the spelling of an ACL's principal. If the principal can never match a client, as with user:alice instead of
// User:alice, it returns a message that explains the mistake. Otherwise it returns "". It does not check whether a group or an account
// exists, because only a broker knows that.
func PrincipalMistake(text string) string {
	who, ok := parsePrincipal(text)
	if !ok || who.Name == "" || who.Type == "" {
		return "its principal is not of the form Type:name, so it matches no client"
	}
	for _, kind := range []string{"User", auth.AccountType, auth.GroupType} {
		if strings.EqualFold(strings.TrimSpace(who.Type), kind) && (who.Type != kind || strings.HasPrefix(who.Name, " ")) {
			return "the principal is written as " + kind + ":" + strings.TrimSpace(who.Name) + ", with a capital " + kind[:1] + " and no space after the colon"
		}
	}
	switch {
	case strings.HasSuffix(who.Name, "*") && who != wildcardPrincipal:
		return "a * in a principal is no wildcard, except in User:*"
	case who.IsAccount() && !auth.IsAccountName(who.Name):
		name, domain, hasDomain := strings.Cut(who.Name, "@")
		if !hasDomain {
			domain = "DOMAIN"
		}
		return "an account has its domain in upper case, as in Account:" + name + "@" + strings.ToUpper(domain)
	}
	return ""
}
