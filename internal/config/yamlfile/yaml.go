// Package yamlfile parses YAML strictly and produces user-friendly errors. Each error has a line
// and column, an excerpt of the file with a marker, and a hint on how to fix it. The package also
// diagnoses wrong encodings and characters introduced by copy and paste.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/util/humanize"
)

// Pos is a position in a file. Lines and columns start at 1, and the zero value means no position.
type Pos struct{ Line, Column int }

// NodePos returns the position of n.
func NodePos(n *yaml.Node) Pos { return Pos{n.Line, n.Column} }

// MaxFile is the maximum file size in bytes.
const MaxFile = 1 << 20

// Parse parses b, which must contain exactly one YAML document, and returns its root node. On
// failure it records errors in r and returns nil. The result has no aliases, because Parse expands
// them. It rejects merge keys, which YAML 1.2 does not define.
func (r *Report) Parse(b []byte) *yaml.Node {
	if len(b) > MaxFile {
		r.addFileError(Pos{}, fmt.Sprintf("the file is larger than %d bytes", MaxFile),
			"check that this is the right file")
		return nil
	}
	invalidUTF8 := !utf8.Valid(DecodeBOM(b))
	b, ok := r.decode(b)
	if !ok {
		return nil
	}
	if !r.checkTagDirectives(b) {
		return nil
	}
	root := r.loadDocument(b)
	if root == nil {
		return nil
	}
	if root.Kind != yaml.MappingNode && r.src.isKeepalivedConf() {
		r.addFileError(NodePos(root), "not a quorate configuration", hintImport)
		return nil
	}
	before := len(r.errs)
	r.firstKeyPos = NodePos(root)
	r.rejectTagsAndMerges(root)
	r.reportFakeSpaces(root)
	if invalidUTF8 {
		r.reportInvalidUTF8(root)
	}
	r.expandAliases(root, len(b))
	if len(r.errs) > before {
		return nil
	}
	return root
}

// version12 matches a file's directive "%YAML 1.2", and captures everything before the last digit.
var version12 = regexp.MustCompile(`\A((?:[ \t]*(?:#[^\r\n]*)?[\r\n]|%TAG[^\r\n]*[\r\n])*%YAML[ \t]+1\.)2\b`)

// loadDocument returns the root of the only document in b that is not blank. Otherwise it reports an
// error and returns nil.
func (r *Report) loadDocument(b []byte) (root *yaml.Node) {
	// The parser refuses every version but 1.1, although the directive does not change how it reads.
	b = version12.ReplaceAll(b, []byte("${1}1"))
	loader, err := yaml.NewLoader(cancellableReader{bytes.NewReader(b), r})
	if err != nil {
		r.addFileError(Pos{}, err.Error(), "")
		return nil
	}
	for {
		var doc yaml.Node
		if err := loader.Load(&doc); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			r.addSyntaxError(err)
			return nil
		}
		if len(doc.Content) == 0 || isBlank(doc.Content[0]) {
			continue
		}
		if root != nil {
			r.addFileError(NodePos(&doc), "more than one YAML document",
				"remove the --- separator and the extra document")
			return nil
		}
		root = doc.Content[0]
	}
	if root == nil || root.ShortTag() == "!!null" {
		r.addFileError(Pos{}, "the file is empty", r.EmptyFileHint)
		return nil
	}
	return root
}

// isBlank reports whether nothing is written in the place of n.
func isBlank(n *yaml.Node) bool { return n.ShortTag() == "!!null" && n.Value == "" }

// IsWrittenNull reports whether n is null and is spelled out. Unlike a blank value, that cannot be
// the result of wrong indentation or of an unset variable in a template.
func IsWrittenNull(n *yaml.Node) bool {
	return n.ShortTag() == "!!null" && (n.Value == "~" || strings.EqualFold(n.Value, "null"))
}

// A cancellableReader makes the YAML parser fail once the report's caller has cancelled.
type cancellableReader struct {
	io.Reader
	report *Report
}

func (c cancellableReader) Read(p []byte) (int, error) {
	if err := c.report.cancelErr(); err != nil {
		return 0, err
	}
	return c.Reader.Read(p)
}

// implicitTags lists the tags that YAML assigns to values without an explicit tag.
var implicitTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!map", "!!seq"}

func (r *Report) rejectTagsAndMerges(n *yaml.Node) {
	if n.Style&yaml.TaggedStyle != 0 && !slices.Contains(implicitTags, n.ShortTag()) {
		r.Add(NodePos(n), "", "tags are not allowed", n.Tag, "remove the tag")
	}
	if n.ShortTag() == "!!merge" {
		r.Add(NodePos(n), "", "merge keys are not allowed", n.Value, "list the keys explicitly")
	}
	for _, c := range n.Content {
		r.rejectTagsAndMerges(c)
	}
}

// Entry is one key-value pair of a mapping.
type Entry struct {
	Name       string
	Key, Value *yaml.Node
}

// Entries returns the entries of the mapping n in file order. It reports and skips duplicate and
// malformed keys. If n is not a mapping, it reports that and returns false.
func (r *Report) Entries(n *yaml.Node, path string) ([]Entry, bool) {
	if n.Kind != yaml.MappingNode {
		r.AddWrongType(n, path, "a mapping", "add key: value pairs under it")
		return nil, false
	}
	var out []Entry
	first := map[string]Pos{}
	for i := 0; i+1 < len(n.Content) && !r.IsDone(); i += 2 {
		k := n.Content[i]
		v := n.Content[i+1]
		if k.Kind != yaml.ScalarNode || (k.ShortTag() != "!!str" && k.ShortTag() != "!!int") {
			r.AddWrongType(k, path, "a string key", "use a name, in quotes if necessary")
			continue
		}
		if p, dup := first[k.Value]; dup {
			r.Add(NodePos(k), JoinPath(path, k.Value),
				fmt.Sprintf("duplicate key, first at line %d column %d", p.Line, p.Column), "", "remove one of them")
			continue
		}
		first[k.Value] = NodePos(k)
		out = append(out, Entry{k.Value, k, v})
	}
	return out, true
}

// JoinPath appends key to a dotted key path. The empty path denotes the top level.
func JoinPath(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

// AddWrongType reports that n is not of the type described by want.
func (r *Report) AddWrongType(n *yaml.Node, path, want, hint string) {
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" {
		r.Add(NodePos(n), path, "is empty, but must be "+want, "", hint+", or omit the key")
		return
	}
	r.Add(NodePos(n), path, "must be "+want, describe(n), hint)
}

// describe returns the text of a scalar, or the type of any other node, for use in a message.
func describe(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping (key: value)"
	case yaml.SequenceNode:
		return "a list"
	}
	if n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 {
		return strconv.Quote(n.Value)
	}
	return n.Value
}

// FixUnquotedIPv6 turns an unquoted address such as [fd00::1]:7950, which YAML parses as a mapping
// with a list as its key, back into a string. It returns other nodes unchanged.
func FixUnquotedIPv6(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.MappingNode || len(n.Content) != 2 {
		return n
	}
	key, value := n.Content[0], n.Content[1]
	if key.Kind != yaml.SequenceNode || len(key.Content) != 1 || value.Kind != yaml.ScalarNode {
		return n
	}
	return StringAt(n, "["+key.Content[0].Value+"]:"+value.Value)
}

// StringAt returns a string scalar with the given text at the position of n.
func StringAt(n *yaml.Node, text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text, Line: n.Line, Column: n.Column}
}

// FormatInline formats n on one line in YAML flow style, for use in a message.
func FormatInline(n *yaml.Node) string {
	var parts []string
	for i, c := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			parts[len(parts)-1] += ": " + FormatInline(c)
			continue
		}
		parts = append(parts, FormatInline(c))
	}
	switch n.Kind {
	case yaml.MappingNode:
		return "{" + humanize.Join(parts) + "}"
	case yaml.SequenceNode:
		return "[" + humanize.Join(parts) + "]"
	}
	return Printable(n.Value)
}

// SplitCommandLine splits a command written as one string into a list of words. It returns nil if n
// is not a string, is blank, or contains shell metacharacters.
func SplitCommandLine(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!str" {
		return nil
	}
	if strings.TrimSpace(n.Value) == "" || strings.ContainsAny(n.Value, "'\"\\$&|;<>()*?[]{}~#!`\n") {
		return nil
	}
	out := &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Column: n.Column}
	for word := range strings.FieldsSeq(n.Value) {
		out.Content = append(out.Content, StringAt(n, word))
	}
	return out
}
