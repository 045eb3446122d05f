package bearer

import (
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/internal/claimpath"
)

// GroupClaim is a claim that names groups.
type GroupClaim struct {
	name      string
	path      *claimpath.Path // if it is not nil, name is the top-level claim at which it begins
	delimiter string          // separates the groups in a string; only oauth.groups.claim has one
}

// ParseGroupClaims reads barnabas.oauthbearer.groups.claims. An entry that begins with $ or [ is a JSONPath.
func ParseGroupClaims(names []string) (claims []GroupClaim, _ error) {
	for _, name := range names {
		if strings.IndexAny(name, "$[") != 0 {
			claims = append(claims, GroupClaim{name: name})
			continue
		}
		path, err := claimpath.Parse(name)
		if err != nil {
			return nil, err
		}
		claims = append(claims, GroupClaim{name: path.Claim, path: path})
	}
	return claims, nil
}

// read returns the groups in the claim.
func (g GroupClaim) read(claims map[string]any, scopeClaim string) (groups []string, err error) {
	value := findClaim(claims, g.name)
	if g.path != nil {
		if value, err = g.path.Value(claims); err != nil {
			return nil, err
		}
	}
	if text, ok := value.(string); ok && g.delimiter != "" {
		value = strings.Split(text, g.delimiter)
	}
	if list, ok := value.([]any); ok && g.delimiter != "" {
		value = flattenAsText(list)
	}
	names, err := parseStringList(value)
	for _, name := range names {
		switch {
		case g.delimiter == "" && g.name == scopeClaim:
			groups = append(groups, strings.Fields(name)...)
		case g.delimiter == "":
			groups = append(groups, name)
		case javaTrim(name) != "":
			groups = append(groups, javaTrim(name))
		}
	}
	return groups, err
}

// flattenAsText joins nested lists, and converts integers and booleans to strings. Strimzi accepts tokens with such groups.
func flattenAsText(list []any) (flat []any) {
	for _, element := range list {
		if nested, ok := element.([]any); ok {
			flat = append(flat, flattenAsText(nested)...)
			continue
		}
		if text, ok := claimpath.Text(element); ok {
			element = text
		}
		flat = append(flat, element)
	}
	return flat
}

// addGroups returns the token with the groups in the named claims. A string is one group, except in the claim for scopes,
// where spaces separate names. An absent claim gives no groups. A claim that cannot be read is an error, because an ACL may
// deny something to one of its groups.
func addGroups(token auth.BearerToken, claims map[string]any, sources []GroupClaim, scopeClaim string) (auth.BearerToken, error) {
	for _, source := range sources {
		name := source.name
		// OpenID Connect Core 1.0, section 5.6.2. Microsoft Entra ID does this for a user with many groups.
		elsewhere, _ := claims["_claim_names"].(map[string]any)
		if elsewhere[name] != nil || (name == "groups" && claims["hasgroups"] != nil && claims[name] == nil) {
			return auth.BearerToken{}, fmt.Errorf("the issuer has left the %s claim out of the token; the user may have too many groups", name)
		}
		groups, err := source.read(claims, scopeClaim)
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
