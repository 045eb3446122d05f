package condition

import (
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
)

// maxFields is how many different fields of a condition [Fields] can track, with one bit each. Further fields are not tracked.
const maxFields = 64

// Fields says which fields of a condition were looked up in some records, and which were found.
type Fields struct{ Sought, Found uint64 }

// Add adds the fields of further records.
func (f *Fields) Add(more Fields) {
	f.Sought |= more.Sought
	f.Found |= more.Found
}

// Missing returns the names of the fields that the condition looked up but found in no record. If value.a is missing, value.a.b is not
// listed as well. For a nil Condition, Missing returns nil.
func (c *Condition) Missing(f Fields) (names []string) {
	if c == nil {
		return nil
	}
	for i, name := range c.fields {
		isMember := slices.ContainsFunc(names, func(outer string) bool { return strings.HasPrefix(name, outer+".") })
		if (f.Sought&^f.Found)>>i&1 != 0 && !isMember {
			names = append(names, name)
		}
	}
	return names
}

func (c *Condition) compileMember(n *ast.MemberNode) (term, error) {
	var bit uint64
	member, err := c.compileOperation(func(e *Evaluator, of, name value) value {
		v, exists := e.lookUp(of, name)
		if exists {
			e.Fields.Found |= bit
		} else if v.kind != kindError {
			e.Fields.Sought |= bit
		}
		return v
	}, n.Node, n.Property)
	if _, isNamed := n.Property.(*ast.StringNode); isNamed && err == nil && len(c.fields) < maxFields {
		name := n.String()
		i := slices.Index(c.fields, name)
		// A name that begins with . or # refers to an element of a list. The same name elsewhere in the condition may refer to another
		// list, so each occurrence gets its own bit.
		if i < 0 || name[0] == '.' || name[0] == '#' {
			i, c.fields = len(c.fields), append(c.fields, name)
		}
		bit = 1 << i
	}
	return member, err
}
