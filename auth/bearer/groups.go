package bearer

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/auth"
)

// addGroups returns the token with the groups in the named claims. A string is one group, except in the claim for scopes,
// where spaces separate names. An absent claim gives no groups. A claim that cannot be read is an error, because an ACL may
// deny something to one of its groups.
func addGroups(token auth.BearerToken, claims map[string]any, names []string, scopeClaim string) (auth.BearerToken, error) {
	for _, name := range names {
		if name == scopeClaim && claims[name] != nil {
			token.Groups = append(token.Groups, token.Scope...)
			continue
		}
		// OpenID Connect Core 1.0, section 5.6.2. Microsoft Entra ID does this for a user with many groups.
		elsewhere, _ := claims["_claim_names"].(map[string]any)
		if elsewhere[name] != nil || (name == "groups" && claims["hasgroups"] != nil && claims[name] == nil) {
			return auth.BearerToken{}, fmt.Errorf("the issuer has left the %s claim out of the token; the user may have too many groups", name)
		}
		groups, err := parseStringList(findClaim(claims, name))
		if err != nil {
			return auth.BearerToken{}, fmt.Errorf("the token's %s claim is neither a string nor a list of strings", name)
		}
		token.Groups = append(token.Groups, groups...)
	}
	return token, nil
}

// findClaim returns the value at a path such as realm_access.roles, or nil. A dot can also be a part of a name, as in
// https://example.com/roles, so the longest name is tried first.
func findClaim(claims map[string]any, path string) any {
	value := claims[path]
	for i := len(path) - 1; i > 0 && value == nil; i-- {
		if path[i] != '.' {
			continue
		}
		if inner, ok := claims[path[:i]].(map[string]any); ok {
			value = findClaim(inner, path[i+1:])
		}
	}
	return value
}
