package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const referenceHeader = `# Configuration reference

<!-- Generated from internal/config/keytable.go by "go test ./internal/config -update". Do not edit. -->

This page lists every key of the configuration file, ~/etc/quorate/quorate.yaml~. For an introduction,
see [Configuration](configuration.md). [all-keys.yaml](../deploy/examples/all-keys.yaml) shows the same
keys in a commented file, and [quorate.schema.json](../deploy/quorate.schema.json) is a JSON Schema for
editors. Run ~quorate check FILE~ to validate a file.

The line above each table gives the scope of its keys, and the action that makes a change take effect:

| Scope | How to change the key |
|---|---|
| cluster-wide, apply | Run ~quorate apply FILE~ on one node. The change reaches all nodes. Editing the file and restarting has no effect |
| node-local, reload | Edit the file on each node, and run ~systemctl reload quorate~ |
| node-local, restart | Edit the file on each node, and run ~systemctl restart quorate~, one node at a time |

With ~election: vrrp~ there is no cluster: every key is node-local, and the keys marked "apply" need a
restart. The keys that this mode does not support are listed above each table. To change ~election~
itself, stop all nodes first.

Durations need a unit, as in ~250ms~, ~5s~ or ~10m~. In headings, ~NAME~ is a name that you choose, and
~[]~ is an entry of a list.
`

// clusterWideKeys are the top-level keys that belong to the cluster configuration.
var clusterWideKeys = []string{"vips", "checks", "hooks"}

// A keyScope says where a key is stored, and which action activates a new value.
type keyScope struct {
	label   string // as in the table in referenceHeader
	heading string // of the top-level keys with this scope
}

var (
	scopeRestart = keyScope{"node-local, restart", "Node-local keys that need a restart"}
	scopeReload  = keyScope{"node-local, reload", "Node-local keys that need a reload"}
	scopeApply   = keyScope{"cluster-wide, apply", "Cluster-wide keys"}
)

// referencePage returns the manual's reference page of all configuration keys, in Markdown.
func referencePage() string {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(referenceHeader, "~", "`"))
	for _, s := range allSections() {
		if s == topKeys {
			writeTopLevel(&b)
		} else {
			writeSection(&b, s)
		}
	}
	return b.String()
}

// writeTopLevel writes one table for each scope, because only top-level keys differ in scope from
// their siblings.
func writeTopLevel(b *strings.Builder) {
	b.WriteString("\n## Top level\n")
	for _, scope := range []keyScope{scopeRestart, scopeReload, scopeApply} {
		keys := slices.DeleteFunc(slices.Clone(topKeys.keys), func(k key) bool { return k.scope() != scope })
		fmt.Fprintf(b, "\n### %s\n\n", scope.heading)
		writeScope(b, scope, clusterOnlyNames(keys))
		writeKeyTable(b, keys)
	}
}

// writeSection writes the table of a nested section, whose keys have the scope of the top-level key
// that contains them.
func writeSection(b *strings.Builder, s *section) {
	top := s.topLevelKey()
	unsupported := clusterOnlyNames(s.keys)
	if top.clusterOnly != "" {
		unsupported = "all"
	}
	fmt.Fprintf(b, "\n## %s\n\n", codeSpan(s.path))
	writeScope(b, top.scope(), unsupported)
	if len(s.requireAny) > 0 {
		quantity := "At least one"
		if s.exclusive {
			quantity = "Exactly one"
		}
		fmt.Fprintf(b, "%s of %s is required.\n\n", quantity, joinWithOr(slicesx.Map(s.requireAny, codeSpan)))
	}
	writeKeyTable(b, s.keys)
}

// writeScope writes the line above a table. unsupported names the keys that VRRP-only mode rejects,
// and is empty if there are none.
func writeScope(b *strings.Builder, scope keyScope, unsupported string) {
	fmt.Fprintf(b, "Scope: **%s**.", scope.label)
	if unsupported != "" {
		fmt.Fprintf(b, " Not supported with `election: vrrp`: %s.", unsupported)
	}
	b.WriteString("\n\n")
}

// clusterOnlyNames lists those of keys that VRRP-only mode rejects, in Markdown.
func clusterOnlyNames(keys []key) string {
	var names []string
	for _, k := range keys {
		if k.clusterOnly != "" {
			names = append(names, codeSpan(k.name))
		}
	}
	return humanize.Join(names)
}

func writeKeyTable(b *strings.Builder, keys []key) {
	b.WriteString("| Key | Type | Default | Description |\n|---|---|---|---|\n")
	for _, k := range keys {
		cells := []string{codeSpan(k.name), k.referenceType(), k.referenceDefault(), k.referenceText()}
		fmt.Fprintf(b, "| %s |\n", strings.Join(slicesx.Map(cells, tableEscaper.Replace), " | "))
	}
}

var tableEscaper = strings.NewReplacer("|", `\|`)

func codeSpan(s string) string { return "`" + s + "`" }

// link returns a Markdown link to the section's heading. GitHub derives the anchor from the heading
// by lowering its case and dropping punctuation.
func (s *section) link(text string) string {
	anchor := strings.NewReplacer(".", "", "[]", "").Replace(strings.ToLower(s.path))
	return fmt.Sprintf("[%s](#%s)", text, anchor)
}

// topLevelKey returns the top-level key that contains s, a nested section.
func (s *section) topLevelKey() *key {
	name, _, _ := strings.Cut(s.path, ".")
	return topKeys.find(name)
}

// scope returns the scope of a top-level key.
func (k *key) scope() keyScope {
	switch {
	case slices.Contains(clusterWideKeys, k.name):
		return scopeApply
	case k.reloadable:
		return scopeReload
	}
	return scopeRestart
}

func (k *key) referenceType() string {
	var forms []string
	switch {
	case k.form == formCommand:
		forms = []string{"`[PROGRAM, ARGUMENT, …]`"}
	case k.kind == kindEnum && k.nested != nil: // shorthand for the section's first key
		forms = slicesx.Map(k.nested.keys[0].choiceNames(), codeSpan)
	case len(k.choices) > 0:
		forms = slicesx.Map(k.choiceNames(), codeSpan)
	case k.kind != nil:
		forms = []string{k.kind.name}
	}
	if k.nested != nil {
		forms = append(forms, k.nested.link("mapping"))
	}
	element := forms[0]
	if len(forms) > 1 {
		element = joinWithOr(forms)
	}
	switch k.form {
	case formList:
		return "list of " + element
	case formMap:
		return element + " per " + k.entryNoun
	}
	return element
}

func (k *key) referenceDefault() string {
	switch {
	case k.requiredHint != "":
		return "required"
	case k.def != "" || len(k.choices) > 0 && k.defaultText == "":
		return codeSpan(k.describeDefault())
	case k.alwaysDefaults:
		return k.nested.link("see its keys")
	}
	return cmp.Or(k.defaultText, "not set")
}

func (k *key) referenceText() string {
	if constraints := k.describeConstraints(); constraints != "" {
		return k.docSentence() + " Constraints: " + constraints + "."
	}
	return k.docSentence()
}
