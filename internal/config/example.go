package config

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// exampleHead is the beginning of the commented file.
const exampleHeader = `# A configuration of quorate with every key, what it does, its default and its bounds.
# What is written here as a default may be left out; what is commented out has none, or
# stands beside another way to say the same. The least that is needed: cluster, peers,
# key_file and vips with the addresses of one group.
`

// exampleWidth is the longest line of a comment.
const exampleWidth = 100

// Example returns a commented configuration file with every key. Parse accepts it for the node at 10.0.0.1.
func Example() string {
	var b strings.Builder
	b.WriteString(exampleHeader)
	for _, k := range topKeys.keys {
		b.WriteByte('\n')
		writeExample(&b, k, "")
	}
	return b.String()
}

// writeExample writes a key with its comment. If the key is off, it is commented out too.
func writeExample(b *strings.Builder, k key, indent string) {
	writeComment(b, indent+"# ", k.description())
	prefix := indent
	if k.commentedOut {
		prefix += "# "
	}
	nested := func(deeper string) {
		for _, inner := range k.nested.keys {
			writeExample(b, inner, prefix+deeper)
		}
	}
	switch {
	case k.form == formMap && k.nested != nil:
		fmt.Fprintf(b, "%s%s:\n%s  %s:\n", prefix, k.name, prefix, k.exampleValue())
		nested("    ")
	case k.nested != nil && k.kind == nil && k.form == formSingle:
		fmt.Fprintf(b, "%s%s:\n", prefix, k.name)
		nested("  ")
	case k.nested != nil:
		writeComment(b, indent+"# ", k.nestedKeysIntro())
		for _, inner := range k.nested.keys {
			writeComment(b, indent+"#   ", inner.name+": "+inner.description())
		}
		if strings.HasPrefix(k.exampleValue(), "- ") {
			fmt.Fprintf(b, "%s%s:\n%s  %s\n", prefix, k.name, prefix, k.exampleValue())
			return
		}
		fallthrough
	default:
		fmt.Fprintf(b, "%s%s: %s\n", prefix, k.name, k.exampleValue())
	}
}

// insteadOf introduces the keys of a section that may be written instead of a single value.
func (k *key) nestedKeysIntro() string {
	if k.kind == nil {
		return "The keys of each:"
	}
	may := "May"
	if k.form == formList {
		may = "Each may"
	}
	return may + " also be a set of keys, {" + k.nested.keys[0].name + ": …, " + k.nested.keys[1].name + ": …}:"
}

// about returns everything about a key in one paragraph.
func (k *key) description() string {
	var required, choices string
	if k.requiredHint != "" {
		required = "required"
	}
	if len(k.choices) > 0 {
		choices = joinWithOr(k.choiceNames())
	}
	facts := humanize.JoinNonEmpty("; ", required, choices, k.describeConstraints(), humanize.Prefixed("default: ", k.describeDefault()))
	return strings.ToUpper(k.doc[:1]) + k.doc[1:] + "." + humanize.Parenthesize(facts)
}

// byDefault returns what a key is if it is not written. It is empty if there is no default.
func (k *key) describeDefault() string {
	if k.def == "" && len(k.choices) > 0 {
		return k.choiceNames()[0]
	}
	return cmp.Or(k.def, k.defaultText)
}

// comment writes a text in lines that begin with lead.
func writeComment(b *strings.Builder, prefix, text string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len([]rune(prefix+line+" "+word)) > exampleWidth {
			b.WriteString(prefix + line + "\n")
			line = ""
		}
		line = humanize.JoinNonEmpty(" ", line, word)
	}
	b.WriteString(prefix + line + "\n")
}
