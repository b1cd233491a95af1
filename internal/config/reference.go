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

| Scope | Takes effect | How to change the key |
|---|---|---|
| cluster-wide | apply | Run ~quorate apply FILE~ on one node. The change reaches all nodes. Editing the file and restarting has no effect |
| node-local | reload | Edit the file on each node, and run ~systemctl reload quorate~ |
| node-local | restart | Edit the file on each node, and run ~systemctl restart quorate~, one node at a time |

With ~election: vrrp~ there is no cluster: every key is node-local, and the keys marked "apply" need a
restart. To change ~election~ itself, stop all nodes first.

Durations need a unit, as in ~250ms~, ~5s~ or ~10m~. In headings, ~NAME~ is a name that you choose, and
~[]~ is an entry of a list.
`

// clusterWideKeys are the top-level keys that belong to the cluster configuration.
var clusterWideKeys = []string{"vips", "checks", "hooks"}

// Reference returns the manual's reference page of all configuration keys, in Markdown.
func Reference() string {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(referenceHeader, "~", "`"))
	for _, s := range allSections() {
		fmt.Fprintf(&b, "\n## %s\n\n", s.heading())
		if len(s.requireAny) > 0 {
			quantity := "At least one"
			if s.exclusive {
				quantity = "Exactly one"
			}
			fmt.Fprintf(&b, "%s of %s is required.\n\n", quantity, joinWithOr(slicesx.Map(s.requireAny, codeSpan)))
		}
		b.WriteString("| Key | Type | Default | Scope | Takes effect | Description |\n|---|---|---|---|---|---|\n")
		for i := range s.keys {
			k := &s.keys[i]
			scope, effect := s.topLevelKey(k).scopeAndEffect()
			cells := []string{codeSpan(k.name), k.referenceType(), k.referenceDefault(), scope, effect,
				k.referenceText()}
			fmt.Fprintf(&b, "| %s |\n", strings.Join(slicesx.Map(cells, tableEscaper.Replace), " | "))
		}
	}
	return b.String()
}

var tableEscaper = strings.NewReplacer("|", `\|`)

func codeSpan(s string) string { return "`" + s + "`" }

func (s *section) heading() string {
	if s == topKeys {
		return "Top level"
	}
	return codeSpan(s.path)
}

// link returns a Markdown link to the section's heading. GitHub derives the anchor from the heading
// by lowering its case and dropping punctuation.
func (s *section) link(text string) string {
	anchor := strings.NewReplacer(".", "", "[]", "").Replace(strings.ToLower(s.path))
	return fmt.Sprintf("[%s](#%s)", text, anchor)
}

// topLevelKey returns the top-level key that contains k, a key of s.
func (s *section) topLevelKey(k *key) *key {
	if s == topKeys {
		return k
	}
	name, _, _ := strings.Cut(s.path, ".")
	return topKeys.find(name)
}

// scopeAndEffect returns the scope of a top-level key, and the action that activates a new value.
func (k *key) scopeAndEffect() (scope, effect string) {
	switch {
	case slices.Contains(clusterWideKeys, k.name):
		return "cluster-wide", "apply"
	case k.reloadable:
		return "node-local", "reload"
	}
	return "node-local", "restart"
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
	case k.def != "" || len(k.choices) > 0:
		return codeSpan(k.describeDefault())
	case k.alwaysDefaults:
		return k.nested.link("see its keys")
	}
	return cmp.Or(k.defaultText, "not set")
}

func (k *key) referenceText() string {
	var limits, raftOnly string
	if constraints := k.describeConstraints(); constraints != "" {
		limits = "Constraints: " + constraints + "."
	}
	if k.clusterOnly != "" {
		raftOnly = "Not supported with `election: vrrp`."
	}
	return humanize.JoinNonEmpty(" ", k.docSentence(), limits, raftOnly)
}
