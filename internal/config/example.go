package config

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// exampleHead is the beginning of the commented file.
const exampleHead = `# A configuration of quorate with every key, what it does, its default and its bounds.
# What is written here as a default may be left out; what is commented out has none, or
# stands beside another way to say the same. The least that is needed: cluster, peers,
# key_file and vips with the addresses of one group.
`

// exampleWidth is the longest line of a comment.
const exampleWidth = 100

// Example returns a commented configuration file with every key. Parse accepts it for the node at 10.0.0.1.
func Example() string {
	var b strings.Builder
	b.WriteString(exampleHead)
	for _, k := range topKeys.keys {
		b.WriteByte('\n')
		writeExample(&b, k, "")
	}
	return b.String()
}

// writeExample writes a key with its comment. If the key is off, it is commented out too.
func writeExample(b *strings.Builder, k key, indent string) {
	comment(b, indent+"# ", k.about())
	lead := indent
	if k.off {
		lead += "# "
	}
	nested := func(deeper string) {
		for _, inner := range k.in.keys {
			writeExample(b, inner, lead+deeper)
		}
	}
	switch {
	case k.form == byName && k.in != nil:
		fmt.Fprintf(b, "%s%s:\n%s  %s:\n", lead, k.name, lead, k.sample())
		nested("    ")
	case k.in != nil && k.kind == nil && k.form == one:
		fmt.Fprintf(b, "%s%s:\n", lead, k.name)
		nested("  ")
	case k.in != nil:
		comment(b, indent+"# ", k.insteadOf())
		for _, inner := range k.in.keys {
			comment(b, indent+"#   ", inner.name+": "+inner.about())
		}
		if strings.HasPrefix(k.sample(), "- ") {
			fmt.Fprintf(b, "%s%s:\n%s  %s\n", lead, k.name, lead, k.sample())
			return
		}
		fallthrough
	default:
		fmt.Fprintf(b, "%s%s: %s\n", lead, k.name, k.sample())
	}
}

// insteadOf introduces the keys of a section that may be written instead of a single value.
func (k *key) insteadOf() string {
	if k.kind == nil {
		return "The keys of each:"
	}
	may := "May"
	if k.form == list {
		may = "Each may"
	}
	return may + " also be a set of keys, {" + k.in.keys[0].name + ": …, " + k.in.keys[1].name + ": …}:"
}

// about returns everything about a key in one paragraph.
func (k *key) about() string {
	var need, choices string
	if k.need != "" {
		need = "required"
	}
	if len(k.choices) > 0 {
		choices = either(k.words())
	}
	facts := humanize.Joined("; ", need, choices, k.limits(), humanize.With("default: ", k.byDefault()))
	return strings.ToUpper(k.doc[:1]) + k.doc[1:] + "." + humanize.Aside(facts)
}

// byDefault returns what a key is if it is not written. It is empty if there is no default.
func (k *key) byDefault() string {
	if k.def == "" && len(k.choices) > 0 {
		return k.words()[0]
	}
	return cmp.Or(k.def, k.none)
}

// comment writes a text in lines that begin with lead.
func comment(b *strings.Builder, lead, text string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len([]rune(lead+line+" "+word)) > exampleWidth {
			b.WriteString(lead + line + "\n")
			line = ""
		}
		line = humanize.Joined(" ", line, word)
	}
	b.WriteString(lead + line + "\n")
}
