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

// A form says how many values a key has.
type valueForm uint8

const (
	formSingle  valueForm = iota // it is zero because most keys have one value
	formList                     // any number of values
	formCommand                  // a list of a program and its arguments
	formMap                      // a mapping of names, each with a value
)

// A key is one key of the file. It says where the value goes, what may be written, and what people should know about it. The same
// entry serves for reading, writing, messages, the reference, the commented example and the JSON Schema.
//
// To add a key, add a field to the struct and an entry to the table. Only a rule between several keys needs code.
type key struct {
	name      string
	field     string    // the field in the section's struct, if that has another name; it has dots if it is in a struct inside that one
	accessor  *accessor // used instead of field if the struct has the value in another form
	kind      *kind     // the kind of each value; nil if only the section below may be written
	form      valueForm
	entryNoun string // with byName, what the names stand for
	// in is a section that may be written instead of each value. A single value then stands for the first key of the section.
	nested         *section
	alwaysDefaults bool // the keys of the section have their defaults even if the section is not written

	choices                  []fmt.Stringer // the words of kindWord; the default is def, or else the first one
	minValue, maxValue       int64          // the bounds of a number
	minDuration, maxDuration time.Duration  // the bounds of a duration; if longest is zero, it may have any length
	allowZero                bool           // zero or an empty text may be written too, and means none
	customBounds             bool           // the bounds depend on other keys, so a rule of the checker has them
	boundsSuffix             string         // what a message adds after the bounds of a number
	parse                    parser         // used instead of that of the kind

	def         string // the default, as it would be written in the file
	defaultText string // the default in words, if no single value can be written for it
	// otherwise returns the default if it depends on the election or on the keys before this one.
	defaultFunc func(section any, e Election) any

	hint         string // what to write instead of a value that is out of bounds, or that should be a list
	requiredHint string // what to write if the key is missing; empty if it need not be written
	clusterOnly  string // why it is refused with election: vrrp, and what to write; empty if it is allowed

	aliases      []string // other programs' names for it, which users may write by mistake
	constraints  string   // other bounds, in words
	example      string   // a value, as it is written in the file; empty if it is the default
	commentedOut bool     // in the commented example this key is commented out
	doc          string   // what it does, as one line of plain text
}

// A section has the keys of one mapping, in the order in which people see them.
type section struct {
	path string // the path as people see it, with NAME for names
	flow bool   // Render writes it on one line
	// some are keys of which at least one must be written, or exactly one if single is set.
	requireAny []string
	exclusive  bool
	// example is what to write if something else stands there. If it is empty, the message asks for keys and values.
	example string
	keys    []key
	// others are words of other programs that no single key stands for, with what to write in their place.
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

// sample returns a value as it is written in the file.
func (k *key) exampleValue() string { return cmp.Or(k.example, k.def) }

// holds reports whether an entry can stand below the key.
func (k *key) canContain(e yamlfile.Entry) bool {
	if k.form == formMap {
		return k.nested != nil && e.Value.Kind == yaml.MappingNode
	}
	return k.nested != nil && k.nested.find(e.Name) != nil
}

func (s *section) names() []string {
	return slicesx.Map(s.keys, func(k key) string { return k.name })
}

// unknown says what is wrong with a key that the section does not have, and what to write instead. If it is likely that another
// key was meant, it returns that one too.
func (s *section) explainUnknownKey(name string) (text, hint, intended string) {
	word := strings.ToLower(name)
	if hint := s.foreignKeyHints[word]; hint != "" {
		return "unknown key", hint, ""
	}
	hasAlias := func(k key) bool { return slices.Contains(k.aliases, word) }
	for _, k := range s.keys {
		if hasAlias(k) {
			return "unknown key", fmt.Sprintf("it is %s here", k.name), k.name
		}
		if k.nested != nil && k.form == formSingle {
			if inner, ok := slicesx.Find(k.nested.keys, hasAlias); ok {
				return "unknown key", fmt.Sprintf("it is %s.%s here", k.name, inner.name), k.name
			}
		}
	}
	if near, ok := values.Nearest(name, s.names()); ok {
		return "unknown key", fmt.Sprintf("did you mean %s?", near), near
	}
	if where := sectionsWithKey(name); len(where) > 0 {
		return "unknown key here",
			"it is a key of " + strings.Join(where, " and of ") + "; known here: " + humanize.Join(s.names()), ""
	}
	return "unknown key", "known here: " + humanize.Join(s.names()), ""
}

// elsewhere lists the sections that have a key with this name.
func sectionsWithKey(name string) []string {
	var out []string
	for _, s := range allSections() {
		if s.find(name) != nil && len(name) > 2 {
			out = append(out, cmp.Or(s.path, "the top level"))
		}
	}
	return out[:min(len(out), 3)]
}

// sections lists each section of the file once. A section comes before those that are in it.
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

// get returns the value from the struct of its section.
func (k *key) get(section reflect.Value) reflect.Value {
	if k.accessor != nil {
		return reflect.ValueOf(k.accessor.get(section.Interface()))
	}
	v := k.fieldValue(section)
	if len(k.choices) > 0 { // the type of the choices prints as the words in the file
		return v.Convert(reflect.TypeOf(k.choices[0]))
	}
	return v
}

// set puts a value into the struct of its section.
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

// fieldOf is a key's field in the struct of its section.
type fieldCacheKey struct {
	section reflect.Type
	key     string
}

// indices has the indices of the fields that were looked for, by fieldOf.
var fieldIndexCache sync.Map

// at returns the index of the key's field in the struct of its section.
func (k *key) fieldIndex(section reflect.Type) []int {
	cacheKey := fieldCacheKey{section, k.name}
	if index, ok := fieldIndexCache.Load(cacheKey); ok {
		return index.([]int)
	}
	var index []int
	for name := range strings.SplitSeq(cmp.Or(k.field, strings.ReplaceAll(k.name, "_", "")), ".") {
		f, _ := section.FieldByNameFunc(func(s string) bool { return strings.EqualFold(s, name) })
		index, section = append(index, f.Index...), f.Type
	}
	fieldIndexCache.Store(cacheKey, index)
	return index
}

// standard returns the default of the key, or nil if it has none.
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

// mayBeZero reports whether zero is a value that somebody may write. Otherwise it means that the key was not written.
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

// check returns what is wrong with a value that could be read, and what to write instead. For a text it returns what the text
// stands for.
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
		if !k.customBounds && !(k.allowZero && v == 0) && (v < k.minDuration || k.maxDuration != 0 && v > k.maxDuration) {
			return v, "must be " + strings.Replace(k.describeConstraints(), ";", ",", 1), k.boundsHint()
		}
	case fsm.Preempt:
		if v.Delay > k.maxDuration {
			return v, "must be at most " + FormatDuration(k.maxDuration), k.hint
		}
	case statusRange:
		if v[0] < k.minValue || v[1] > k.maxValue || v[0] > v[1] {
			return v, k.rangeMessage() + ", in a range the lower first",
				"write 200, or [200, 299], or leave the key out for " + k.defaultText
		}
	}
	return v, "", ""
}

func (k *key) boundsError(v int64) string {
	switch {
	case k.kind == kindTable && v == tableLocal:
		return "is the kernel's own table of local addresses, which it fills by itself"
	case k.inRange(v):
		return ""
	case k.kind == kindTable:
		return k.rangeMessage() + ", and not 255: 0 is no table"
	}
	return k.rangeMessage() + k.boundsSuffix
}

// instead returns what to write for a value that is out of bounds.
func (k *key) boundsHint() string {
	if k.hint != "" || k.def == "" {
		return k.hint
	}
	return "write " + valueNode(k.defaultValue(reflect.Value{}, ElectRaft)).Value + ", or leave the key out"
}

// choose returns the choice with this word.
func (k *key) parseChoice(word string) (_ any, problem, hint string) {
	words := k.choiceNames()
	if i := slices.Index(words, word); i >= 0 {
		return k.choices[i], "", ""
	}
	all := joinWithOr(words)
	hint = "write " + all + ", or leave the key out for " + k.describeDefault()
	if near, ok := values.Nearest(word, words); k.hint != "" {
		hint = k.hint
	} else if ok {
		hint = "did you mean " + near + "?"
	}
	return nil, "must be " + all, hint
}

// either joins words of which the user has to choose one.
func joinWithOr(choices []string) string {
	last := len(choices) - 1
	return humanize.Join(choices[:last]) + " or " + choices[last]
}

// A word is a choice that needs no type of its own.
type stringChoice string

// String returns the word itself.
func (w stringChoice) String() string { return string(w) }

func choiceList[T fmt.Stringer](choices ...T) []fmt.Stringer {
	return slicesx.Map(choices, func(c T) fmt.Stringer { return c })
}

func (k *key) choiceNames() []string { return humanize.Strings(k.choices) }

// limits returns the bounds of the value for people. It is empty if there are none.
func (k *key) describeConstraints() string {
	return humanize.JoinNonEmpty("; ", k.describeRange(), k.constraints)
}

// span returns those bounds that are numbers or durations.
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

// fits reports whether a number is within the key's bounds.
func (k *key) inRange(v int64) bool { return v >= k.minValue && v <= k.maxValue }

// within returns the bounds of a number as a message has them.
func (k *key) rangeMessage() string { return fmt.Sprintf("must be %d to %d", k.minValue, k.maxValue) }
