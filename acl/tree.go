package acl

import (
	"slices"
	"strings"
)

// radixNode is a node of a radix tree of resource names. The path of a node is the concatenation of the labels from the root to
// that node. A walk along a resource's name visits all nodes whose path is a prefix of the name.
//
// A node is immutable once the edit that created it has ended (see editID). A later edit copies the nodes between the root and
// the node that it changes, and shares all other nodes.
type radixNode struct {
	edit     *editID
	label    string       // the part of the path after the parent's path. Invariant: empty for the root only
	index    string       // Invariant: index[i] is the first byte of children[i].label, and no byte comes twice
	children []*radixNode // not sorted
	literal  *patternACLs // ACLs for the name that is exactly the path
	prefixed *patternACLs // ACLs for names that begin with the path
}

// withAddedOrRemoved returns n with r added or removed. name is the part of the ACL's name that follows the path
// of n. It returns nil if nothing is left of n.
func (n *radixNode) withAddedOrRemoved(ed *editID, name string, r *indexedACL, remove bool) *radixNode {
	if n.edit != ed {
		copied := *n
		copied.edit, copied.children = ed, slices.Clone(n.children)
		n = &copied
	}
	if name == "" {
		if r.PatternType == Prefixed {
			n.prefixed = n.prefixed.withAddedOrRemoved(ed, r, remove)
		} else {
			n.literal = n.literal.withAddedOrRemoved(ed, r, remove)
		}
		return n.prune(ed)
	}
	at := strings.IndexByte(n.index, name[0])
	if at < 0 {
		if remove {
			return n
		}
		leaf := &radixNode{edit: ed, label: name}
		n.index += name[:1]
		n.children = append(n.children, leaf.withAddedOrRemoved(ed, "", r, false))
		return n
	}
	child := n.children[at]
	common := commonPrefix(child.label, name)
	if common < len(child.label) {
		if remove {
			return n
		}
		// The name ends or differs in the middle of the child's label, so we split the child. For example, to add "order" beside
		// "origin", the child becomes a node "or" with a node "igin" below it.
		lower := *child
		lower.edit, lower.label, lower.children = ed, child.label[common:], slices.Clone(child.children)
		child = &radixNode{edit: ed, label: child.label[:common], index: lower.label[:1], children: []*radixNode{&lower}}
	}
	child = child.withAddedOrRemoved(ed, name[common:], r, remove)
	if child != nil {
		n.children[at] = child
		return n
	}
	n.index = n.index[:at] + n.index[at+1:]
	n.children = slices.Delete(n.children, at, at+1)
	return n.prune(ed)
}

// prune removes n if it has no ACLs and at most one child. It then returns nil, or the child with both labels joined. The
// root is never removed.
func (n *radixNode) prune(ed *editID) *radixNode {
	if n.label == "" || n.literal != nil || n.prefixed != nil || len(n.children) > 1 {
		return n
	}
	if len(n.children) == 0 {
		return nil
	}
	child := *n.children[0]
	child.edit, child.label, child.children = ed, n.label+child.label, slices.Clone(child.children)
	return &child
}

func commonPrefix(a, b string) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}
