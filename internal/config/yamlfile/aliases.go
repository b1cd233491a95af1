package yamlfile

import (
	"fmt"

	"go.yaml.in/yaml/v4"
)

// nodeOverhead is the least number of bytes that a value needs in a file besides its text: a
// separator, or a pair of brackets.
const nodeOverhead = 2

// expandAliases replaces each alias below root with a copy of its value. It reports an error
// instead if an alias is part of its own value, or if the copies would take a file of fileSize
// bytes beyond MaxFile. A small file therefore costs no more than the largest file without aliases.
func (r *Report) expandAliases(root *yaml.Node, fileSize int) {
	m := aliasMeter{report: r, sizes: map[*yaml.Node]int{}, remaining: MaxFile - fileSize}
	if _, ok := m.measure(root); ok {
		replaceAliases(root)
	}
}

// An aliasMeter computes how much the aliases add to a file, without expanding them.
type aliasMeter struct {
	report    *Report
	sizes     map[*yaml.Node]int // expanded size of each anchored value that has ended
	remaining int                // bytes that further aliases may add
}

// measure returns the size of n in bytes, with its aliases expanded. It returns false after it has
// reported an alias that cannot be expanded.
func (m *aliasMeter) measure(n *yaml.Node) (size int, ok bool) {
	if n.Kind == yaml.AliasNode {
		return m.measureAlias(n)
	}
	size = len(n.Value) + nodeOverhead
	for _, child := range n.Content {
		childSize, ok := m.measure(child)
		if !ok {
			return 0, false
		}
		size += childSize
	}
	if n.Anchor != "" {
		m.sizes[n] = size
	}
	return size, true
}

func (m *aliasMeter) measureAlias(n *yaml.Node) (size int, ok bool) {
	// An anchor precedes its aliases, so a value that has not ended yet contains the alias.
	size, ended := m.sizes[n.Alias]
	if !ended {
		m.report.Add(NodePos(n), "", "an alias cannot be part of the value that it refers to", "*"+n.Value,
			"replace the alias with a value")
		return 0, false
	}
	m.remaining -= size
	if m.remaining < 0 {
		m.report.addFileError(NodePos(n),
			fmt.Sprintf("with its aliases expanded, the file is larger than %d bytes", MaxFile),
			"check that this is the right file, and move long commands into scripts")
		return 0, false
	}
	return size, true
}

// replaceAliases works in file order, so the value of an alias has no aliases left when it is copied.
func replaceAliases(n *yaml.Node) {
	for i, child := range n.Content {
		if child.Kind == yaml.AliasNode {
			n.Content[i] = copyAt(child.Alias, NodePos(child))
		} else {
			replaceAliases(child)
		}
	}
}

// copyAt returns a deep copy of n in which every node has the position pos. An error about one use
// of a value, such as a duplicate address, then points at that use.
func copyAt(n *yaml.Node, pos Pos) *yaml.Node {
	out := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value, Line: pos.Line, Column: pos.Column}
	for _, child := range n.Content {
		out.Content = append(out.Content, copyAt(child, pos))
	}
	return out
}
