package config

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// exampleHeader is the comment at the top of the example file.
const exampleHeader = `# A quorate configuration with every key, its description, its default and its limits.
# Keys that are set to their default can be omitted. Keys that are commented out have no default,
# or are alternatives to another key. A minimal file needs only cluster, peers, key_file, and vips
# with the addresses of one group.
`

// exampleWidth is the column at which comments in the example file are wrapped.
const exampleWidth = 100

// Example returns a commented configuration file with every key. Parse accepts it for the node at
// 10.0.0.1.
func Example() string {
	var b strings.Builder
	b.WriteString(exampleHeader)
	for _, k := range topKeys.keys {
		b.WriteByte('\n')
		writeExample(&b, k, "")
	}
	return b.String()
}

// writeExample writes k and its nested keys, each preceded by its description. Keys marked
// commentedOut are written as comments.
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

// nestedKeysIntro returns the sentence that introduces the keys of k's nested section in the
// example file.
func (k *key) nestedKeysIntro() string {
	if k.kind == nil {
		return "Keys of each entry:"
	}
	may := "May"
	if k.form == formList {
		may = "Each entry may"
	}
	return may + " also be a mapping, {" + k.nested.keys[0].name + ": …, " + k.nested.keys[1].name + ": …}:"
}

// description returns a paragraph with the key's documentation, choices, constraints and default.
func (k *key) description() string {
	var required, choices string
	if k.requiredHint != "" {
		required = "required"
	}
	if len(k.choices) > 0 {
		choices = joinWithOr(k.choiceNames())
	}
	facts := humanize.JoinNonEmpty("; ", required, choices, k.describeConstraints(),
		humanize.Prefixed("default: ", k.describeDefault()))
	return k.docSentence() + humanize.Parenthesize(facts)
}

// docSentence returns the key's documentation with a capital letter and a final period.
func (k *key) docSentence() string { return strings.ToUpper(k.doc[:1]) + k.doc[1:] + "." }

// describeDefault returns the key's default as human-readable text, or "" if there is none.
func (k *key) describeDefault() string {
	if k.def == "" && len(k.choices) > 0 {
		return cmp.Or(k.defaultText, k.choiceNames()[0])
	}
	return cmp.Or(k.def, k.defaultText)
}

// writeComment writes text wrapped at exampleWidth, starting each line with prefix.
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
