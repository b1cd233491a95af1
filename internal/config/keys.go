package config

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A valueForm is the YAML structure of a key's value.
type valueForm uint8

const (
	formSingle  valueForm = iota // a single value; zero because it is the most common form
	formList                     // a list of values
	formCommand                  // a list with a program and its arguments
	formMap                      // a mapping from user-chosen names to values
)

// A key defines one configuration key: where its value is stored, which values are valid, and how
// it is documented. The same definition drives parsing, rendering, error messages, the reference,
// the example file and the JSON Schema.
//
// To add a key, add a field to the section's struct and an entry to the key table. Only rules that
// involve several keys need additional code.
type key struct {
	name string
	// Name of the struct field if it differs from the key; dots select nested fields.
	field string
	// Used instead of field if the struct stores the value in a different form than the file.
	accessor  *accessor
	kind      *kind // type of each value; nil if only the nested section is allowed
	form      valueForm
	entryNoun string // noun for the entries of a formMap, such as "group"
	// nested is a section that may be given in place of each value. A plain value is then shorthand
	// for the section's first key.
	nested         *section
	alwaysDefaults bool // apply the nested keys' defaults even if the section is omitted

	// Allowed values of an enum key. The default is the def field if set, and otherwise the first
	// value.
	choices            []fmt.Stringer
	minValue, maxValue int64 // inclusive range of a number
	// Inclusive range of a duration; a zero maxDuration means no upper limit.
	minDuration, maxDuration time.Duration
	// Zero or the empty string is also valid, and means "none".
	allowZero bool
	// The range depends on other keys, so the checker enforces it.
	customBounds bool
	// Appended to the error message for an out-of-range number.
	boundsSuffix string
	parse        parser // overrides the kind's parser

	// def is the default value in YAML syntax. The reader stores it in the field whenever the key
	// is omitted. A new key of the cluster configuration must therefore not have a default that is
	// stored as a nonzero value: a cluster below the key's format version would reject every file.
	def string
	// defaultText describes a default that is not a literal value. It is only documentation, and
	// leaves the field of an omitted key zero, or at the first choice of an enum.
	defaultText string
	// defaultFunc computes a default that depends on the election mode or on preceding keys.
	defaultFunc func(section any, e Election) any

	hint         string // hint for a value that is out of range or should be a list
	requiredHint string // hint for a missing key; empty if the key is optional
	// clusterOnly is the reason why the key is not allowed with `election: vrrp`. It is empty
	// if the key is allowed.
	clusterOnly string
	vrrpHint    string // what to use instead of a clusterOnly key; empty if there is no equivalent
	// reloadable marks a node-local top-level key that a reload applies. The others need a restart.
	reloadable bool

	aliases      []string // names in other programs, which users may write by mistake
	constraints  string   // human-readable constraints other than the range
	example      string   // example value in YAML syntax; if empty, def is used
	commentedOut bool     // the key is commented out in the example file
	doc          string   // one-line description in plain text
}

// A section defines the keys of one YAML mapping, in the order in which they are documented and
// rendered.
type section struct {
	path string // path shown to users, with NAME in place of user-chosen names
	flow bool   // Render writes the section on one line
	// requireAny lists keys of which at least one must be present, or exactly one if exclusive is
	// set.
	requireAny []string
	exclusive  bool
	// example is suggested when the value is not a mapping. If it is empty, the error just asks for
	// keys and values.
	example string
	keys    []key
	// foreignKeyHints holds hints, by keyword, for keywords of other programs that have no directly
	// equivalent key here.
	foreignKeyHints map[string]string
}

// find returns the key with this name, or nil if there is none.
func (s *section) find(name string) *key {
	for i := range s.keys {
		if s.keys[i].name == name {
			return &s.keys[i]
		}
	}
	return nil
}

// exampleValue returns a valid value for the key in YAML syntax.
func (k *key) exampleValue() string { return cmp.Or(k.example, k.def) }

// canContain reports whether e could be nested under the key.
func (k *key) canContain(e yamlfile.Entry) bool {
	if k.form == formMap {
		return k.nested != nil && e.Value.Kind == yaml.MappingNode
	}
	return k.nested != nil && k.nested.find(e.Name) != nil
}

func (s *section) names() []string {
	return slicesx.Map(s.keys, func(k key) string { return k.name })
}

// explainUnknownKey returns the error text and hint for a key that the section does not define. If
// the user probably meant another key of the section, it also returns that key's name.
func (s *section) explainUnknownKey(name string) (text, hint, intended string) {
	word := strings.ToLower(name)
	if hint := s.foreignKeyHints[word]; hint != "" {
		return "unknown key", hint, ""
	}
	hasAlias := func(k key) bool { return slices.Contains(k.aliases, word) }
	for _, k := range s.keys {
		if hasAlias(k) {
			return "unknown key", fmt.Sprintf("the equivalent key is %s", k.name), k.name
		}
		if k.nested != nil && k.form == formSingle {
			if inner, ok := slicesx.Find(k.nested.keys, hasAlias); ok {
				return "unknown key", fmt.Sprintf("the equivalent key is %s.%s", k.name, inner.name), k.name
			}
		}
	}
	if near, ok := values.Nearest(name, s.names()); ok {
		return "unknown key", fmt.Sprintf("did you mean %s?", near), near
	}
	if where := sectionsWithKey(name); len(where) > 0 {
		return "unknown key in this section",
			"it belongs in " + strings.Join(where, " or ") + "; valid keys here: " + humanize.Join(s.names()), ""
	}
	return "unknown key", "valid keys here: " + humanize.Join(s.names()), ""
}

// sectionsWithKey returns the paths of up to three sections that define a key with this name.
func sectionsWithKey(name string) []string {
	var out []string
	for _, s := range allSections() {
		if s.find(name) != nil && len(name) > 2 {
			out = append(out, cmp.Or(s.path, "the top level"))
		}
	}
	return out[:min(len(out), 3)]
}

// allSections returns every section of the key table once, parents before their children.
func allSections() []*section {
	var out []*section
	var walk func(s *section)
	walk = func(s *section) {
		if slices.Contains(out, s) {
			return
		}
		out = append(out, s)
		for _, k := range s.keys {
			if k.nested != nil {
				walk(k.nested)
			}
		}
	}
	walk(topKeys)
	return out
}

// get returns the key's value from the section's struct.
func (k *key) get(section reflect.Value) reflect.Value {
	if k.accessor != nil {
		return reflect.ValueOf(k.accessor.get(section.Interface()))
	}
	v := k.fieldValue(section)
	// Convert to the type of the choices, whose String method gives the spelling used in the file.
	if len(k.choices) > 0 {
		return v.Convert(reflect.TypeOf(k.choices[0]))
	}
	return v
}

// set stores v as the key's value in the section's struct.
func (k *key) set(section, v reflect.Value) {
	if k.accessor != nil {
		k.accessor.set(section.Addr().Interface(), v.Interface())
		return
	}
	field := k.fieldValue(section)
	field.Set(v.Convert(field.Type()))
}

func (k *key) fieldValue(section reflect.Value) reflect.Value {
	return section.FieldByIndex(k.fieldIndex(section.Type()))
}

// A fieldCacheKey identifies a key within the struct type of its section.
type fieldCacheKey struct {
	section reflect.Type
	key     string
}

// fieldIndexCache maps a fieldCacheKey to the result of key.fieldIndex.
var fieldIndexCache sync.Map

// fieldIndex returns the index sequence of the key's field in the section's struct type. Fields are
// matched by name, ignoring case and the underscores in the key.
func (k *key) fieldIndex(section reflect.Type) []int {
	cacheKey := fieldCacheKey{section, k.name}
	if index, ok := fieldIndexCache.Load(cacheKey); ok {
		return index.([]int)
	}
	var index []int
	for name := range strings.SplitSeq(cmp.Or(k.field, strings.ReplaceAll(k.name, "_", "")), ".") {
		f, _ := section.FieldByNameFunc(func(s string) bool { return strings.EqualFold(s, name) })
		index = append(index, f.Index...)
		section = f.Type
	}
	fieldIndexCache.Store(cacheKey, index)
	return index
}

// defaultValue returns the key's default, or nil if it has none.
func (k *key) defaultValue(section reflect.Value, e Election) any {
	switch {
	case k.defaultFunc != nil:
		return k.defaultFunc(section.Interface(), e)
	case len(k.choices) > 0:
		return k.choices[max(0, slices.Index(k.choiceNames(), k.def))]
	case k.def == "":
		return nil
	}
	v, _, _ := k.kind.read(&yaml.Node{Kind: yaml.ScalarNode, Tag: k.kind.tag, Value: k.def})
	return v
}

// isZeroValid reports whether users may set the key to its zero value. If not, a zero value means
// that the key was omitted.
func (k *key) isZeroValid() bool {
	switch k.kind {
	case kindInteger:
		return k.inRange(0)
	case kindDuration:
		return k.allowZero
	case kindEnum:
		return slices.ContainsFunc(k.choices, func(c fmt.Stringer) bool { return reflect.ValueOf(c).IsZero() })
	case kindBool, kindPreempt:
		return true
	}
	return false
}

// validate checks a decoded value and returns it, parsed if it is a string. If the value is
// invalid, it also returns a description of the problem and a hint.
func (k *key) validate(v any) (_ any, problem, hint string) {
	switch v := v.(type) {
	case string:
		switch {
		case len(k.choices) > 0:
			return k.parseChoice(v)
		case k.parse != nil:
			return k.parse(v)
		case k.kind.parse != nil:
			return k.kind.parse(v)
		}
	case int64:
		if k.kind == kindVRRPPriority {
			return vrrpPriority{single: v}, "", ""
		}
		return v, k.boundsError(v), k.boundsHint()
	case time.Duration:
		allowedZero := k.allowZero && v == 0
		outOfRange := v < k.minDuration || k.maxDuration != 0 && v > k.maxDuration
		if !k.customBounds && !allowedZero && outOfRange {
			return v, "must be " + humanize.JoinNonEmpty(", ", k.describeRange(), k.constraints), k.boundsHint()
		}
	case fsm.Preempt:
		if v.Delay > k.maxDuration {
			return v, "must be at most " + FormatDuration(k.maxDuration), k.hint
		}
	case statusRange:
		if v[0] < k.minValue || v[1] > k.maxValue || v[0] > v[1] {
			return v, k.rangeMessage() + ", with the lower bound of a range first",
				"use 200 or [200, 299], or omit the key for the default of " + k.defaultText
		}
	}
	return v, "", ""
}

func (k *key) boundsError(v int64) string {
	switch {
	case k.kind == kindTable && v == tableLocal:
		return "is the kernel's reserved table of local addresses"
	case k.inRange(v):
		return ""
	case k.kind == kindTable:
		return k.rangeMessage() + ", excluding 255"
	}
	return k.rangeMessage() + k.boundsSuffix
}

// boundsHint returns the hint for an out-of-range value.
func (k *key) boundsHint() string {
	if k.hint != "" || k.def == "" {
		return k.hint
	}
	return "use " + valueNode(k.defaultValue(reflect.Value{}, ElectRaft)).Value + ", or omit the key"
}

// parseChoice returns the choice named word, or a description of the problem and a hint.
func (k *key) parseChoice(word string) (_ any, problem, hint string) {
	words := k.choiceNames()
	if i := slices.Index(words, word); i >= 0 {
		return k.choices[i], "", ""
	}
	all := joinWithOr(words)
	hint = "use " + all + ", or omit the key for the default of " + k.describeDefault()
	if near, ok := values.Nearest(word, words); k.hint != "" {
		hint = k.hint
	} else if ok {
		hint = "did you mean " + near + "?"
	}
	return nil, "must be " + all, hint
}

// joinWithOr formats choices as "a, b or c".
func joinWithOr(choices []string) string {
	last := len(choices) - 1
	return humanize.Join(choices[:last]) + " or " + choices[last]
}

// A stringChoice is an enum value that has no dedicated type.
type stringChoice string

// String implements fmt.Stringer.
func (c stringChoice) String() string { return string(c) }

func choiceList[T fmt.Stringer](choices ...T) []fmt.Stringer {
	return slicesx.Map(choices, func(c T) fmt.Stringer { return c })
}

func (k *key) choiceNames() []string { return humanize.Strings(k.choices) }

// describeConstraints returns the key's range and other constraints as human-readable text, or ""
// if there are none.
func (k *key) describeConstraints() string {
	return humanize.JoinNonEmpty("; ", k.describeRange(), k.constraints)
}

// describeRange returns the key's numeric or duration range as human-readable text, or "" if there
// is none.
func (k *key) describeRange() string {
	switch {
	case k.maxValue == math.MaxUint32:
		return fmt.Sprintf("%d to 2^32-1", k.minValue)
	case k.maxValue == math.MaxInt32:
		return fmt.Sprintf("%d to 2^31-1", k.minValue)
	case k.minValue != 0 || k.maxValue != 0:
		return fmt.Sprintf("%d to %d", k.minValue, k.maxValue)
	case k.maxDuration != 0 && k.minDuration == 0:
		return "up to " + FormatDuration(k.maxDuration)
	case k.maxDuration != 0:
		return FormatDuration(k.minDuration) + " to " + FormatDuration(k.maxDuration)
	case k.minDuration != 0:
		return FormatDuration(k.minDuration) + " or more"
	}
	return ""
}

// inRange reports whether v is within the key's numeric range.
func (k *key) inRange(v int64) bool { return v >= k.minValue && v <= k.maxValue }

// rangeMessage returns the error text for a number outside the key's range.
func (k *key) rangeMessage() string { return fmt.Sprintf("must be %d to %d", k.minValue, k.maxValue) }
