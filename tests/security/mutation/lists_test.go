package mutation

import (
	"go/ast"
	"go/types"
	"strings"
)

// otherCheck is a check that does not ask the authorizer, so that its type does not identify it.
type otherCheck struct {
	path       string // of a file or a folder
	expression string // as go/types prints it; if it begins with a dot, it stands for each call of that method
	wrapper    string // Allows if the expression is true for a client that has the permission, or else Denies
}

func (o otherCheck) matches(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.CallExpr:
		if strings.HasPrefix(o.expression, ".") {
			return strings.HasSuffix(types.ExprString(e.Fun), o.expression)
		}
	case *ast.BinaryExpr, *ast.SelectorExpr:
	default:
		return false
	}
	return types.ExprString(e) == o.expression
}

// otherChecks has the permissions that come from owning something, from the kind of login or from a table, and not from an ACL.
var otherChecks = []otherCheck{
	// Protected topics need an ACL with their name.
	{"broker/", ".IsProtected", "Denies"},

	// The table of our own API limits what a method may ask, and which methods are only for the console.
	{"internal/adminapi/mux.go", "slices.Contains(m.Filters, Permission{…})", "Allows"},
	{"internal/adminapi/mux.go", ".IsConsole", "Allows"},

	// Only a node may act as a node, or for another client.
	{"broker/request/authorize.go", "s.Principal == NodePrincipal", "Allows"},
	{"broker/request/authorize.go", `s.TokenID == ""`, "Allows"},
	{"broker/request/authorize.go", "op != acl.ClusterAction", "Allows"},
	{"broker/request/authorize.go", "s.Authenticated", "Allows"},
	{"broker/handle_envelope.go", `r.Session.TokenID != ""`, "Denies"},
	{"broker/handle_envelope.go", ".IsRepresented", "Denies"},
	{"broker/handle_envelope.go", "r.Session.Listener.Name() == l.Name", "Allows"},
	{"broker/handle_envelope.go", "who.Principal.Type == request.NodePrincipal.Type", "Denies"},
	{"broker/network/upgrade.go", ".IsRepresented", "Denies"},

	// Delegation tokens.
	{"broker/admin/handle_delegation_tokens.go", `r.Session.TokenID == ""`, "Allows"},
	{"broker/admin/handle_delegation_tokens.go", "r.Session.Authenticated", "Allows"},
	{"broker/admin/handle_delegation_tokens.go", "r.Conn.CheckCredentials() == nil", "Allows"},
	{"broker/admin/handle_delegation_tokens.go", ".IsAccount", "Denies"},
	{"broker/admin/handle_delegation_tokens.go", `r.Session.Principal.Groups != ""`, "Denies"},
	{"broker/admin/handle_delegation_tokens.go", "t.Owner == who", "Allows"},
	{"broker/admin/handle_delegation_tokens.go", "t.Requester == r.Session.Principal.String()", "Allows"},
	{"broker/admin/token_methods.go", `r.Session.TokenID != ""`, "Denies"},

	// A session belongs to the principal that has opened it.
	{"broker/fetch/session.go", "session.owner.WithoutGroups() != who.WithoutGroups()", "Denies"},
	{"broker/fetch/session.go", "session.owner.WithoutGroups() == who.WithoutGroups()", "Allows"},
	{"broker/share/session.go", "session.client.Principal != r.client.Principal", "Denies"},
	{"broker/share/session.go", "old.client.Principal != r.client.Principal", "Denies"},
	{"internal/node/web/console/previews.go", "p.who == who", "Allows"},
	{"internal/node/web/rest/consumers.go", "i.reader.caller != identityOf(c.who)", "Denies"},

	// A session skips the partitions that have no news, but it authorizes them again when the permissions may have changed.
	{"broker/fetch/active.go", "view != s.view", "Denies"},
	{"broker/share/watch.go", "view != w.view", "Denies"},
}

// coveredCheck is a mutation that survives alone, because other checks deny the same requests. It must not survive together
// with the mutations of those.
type coveredCheck struct {
	check     string
	coveredBy []string
}

// coveredChecks is empty, because a test reaches each check alone. Give a new entry a comment that says why no test can.
var coveredChecks = []coveredCheck{}
