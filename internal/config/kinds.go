package config

import (
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
)

// A parser returns what a text stands for, or what is wrong with it.
type parser func(text string) (v any, wrong, do string)

// A kind has what all keys with the same kind of value share.
type kind struct {
	name    string // the name in the reference
	wanted  string // the name in a message; empty if it is the same
	tag     string // the tag of a value that YAML does not read as text
	read    func(*yaml.Node) (v any, want, do string)
	parse   parser
	pattern string // the pattern of a text in the JSON Schema
	// typed turns what people type into the usual form, if it can mean only one thing.
	typed func(string) string
}

var (
	kindText     = &kind{name: "text", read: toText}
	kindName     = textual("name", judged(values.Name), patternName)
	kindNodeName = textual("name", judged(values.NodeName), patternNodeName)
	kindGroup    = textual("name", judged(values.Reference), patternName)
	kindCheck    = textual("name", judged(values.Reference), patternName)
	kindPath     = &kind{name: "path", wanted: "a path", read: toText, parse: judged(values.Path), pattern: patternPath}
	kindWord     = &kind{name: "word", read: toText} // it must be one of the key's choices
	kindVersion  = &kind{name: "word", read: toWord} // it must be one of the choices, which may be a number
	kindSecret   = &kind{name: "text", read: toSecret, parse: judged(values.Password)}
	kindInteger  = &kind{name: "number", read: toInteger, tag: "!!int", typed: values.Number}
	kindRank     = &kind{name: "number", read: toInteger, typed: values.Number} // it is a number, or one for each node
	kindUint32   = &kind{name: "number", read: toUint32, typed: values.Number}
	kindTable    = &kind{name: "number", read: toTable, typed: values.Table}
	kindMark     = &kind{name: "number", read: toMark, typed: values.Number} // the number may be hexadecimal
	kindDuration = &kind{name: "duration", read: toDuration, typed: values.Duration}
	kindBool     = &kind{name: "`true` or `false`", read: toBool, tag: "!!bool", typed: values.Truth}
	kindPreempt  = &kind{name: "`true`, `false` or a duration", read: toPreempt, typed: func(s string) string { return values.Duration(values.Truth(s)) }}
	kindStatus   = &kind{name: "number, or `[least, most]`", read: toStatus}
	kindAddrPort = &kind{name: "ADDRESS:PORT", read: toText, parse: parsed(values.AddrPort), pattern: patternAddrPort, typed: values.Address}
	kindWitness  = textual("ADDRESS:PORT/TOKEN", parsed(values.Witness), "")
	kindVIP      = &kind{name: "ADDRESS/LENGTH", read: toText, parse: parsed(values.VIP), pattern: patternVIP, typed: values.Address}
	kindNetwork  = &kind{name: "NETWORK/LENGTH", read: toText, parse: parsed(values.Network), pattern: patternNetwork, typed: values.Whole}
	kindAddress  = &kind{name: "address", read: toText, pattern: patternAddress, typed: values.Address}
	kindDevice   = textual("device name", judged(values.Device), patternDevice)
	kindURL      = &kind{name: "URL", wanted: "a URL", read: toText, parse: judged(values.URL), pattern: patternURL}
	kindHostPort = textual("HOST:PORT", judged(values.HostPort), patternHostPort)
	kindHost     = textual("host", judged(values.Host), "")
	kindRegexp   = textual("regular expression (RE2)", judged(values.Regexp), "")
	kindUser     = &kind{name: "name or number", read: toWord, parse: judged(values.User)}
)

// textual returns the kind of a text that parse reads.
func textual(name string, parse parser, pattern string) *kind {
	return &kind{name: name, read: toText, parse: parse, pattern: pattern}
}

// parsed and judged give the same type to functions that return what a text stands for, and to those that only return what is
// wrong with it.
func parsed[T any](parse func(string) (T, string, string)) parser {
	return func(s string) (any, string, string) { return parse(s) }
}

func judged(check func(string) (text, do string)) parser {
	return func(s string) (any, string, string) {
		text, do := check(s)
		return s, text, do
	}
}

func isScalar(n *yaml.Node, tag string) bool {
	return n.Kind == yaml.ScalarNode && n.ShortTag() == tag
}

// isValue reports whether a node is a single value that is not empty.
func isValue(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && !isScalar(n, "!!null") }

func toText(n *yaml.Node) (any, string, string) {
	if isScalar(n, "!!str") {
		return n.Value, "", ""
	}
	if isValue(n) {
		return "", "text", "write it in quotes: " + strconv.Quote(n.Value)
	}
	return "", "text", "write one word"
}

// toWord also accepts a number, and returns it as it is written.
func toWord(n *yaml.Node) (any, string, string) {
	if isScalar(n, "!!int") || isScalar(n, "!!str") {
		return n.Value, "", ""
	}
	return "", "a number or a word", "write it without quotes"
}

// toSecret accepts any scalar as it is written. So no message about a wrong kind can show it.
func toSecret(n *yaml.Node) (any, string, string) {
	if isValue(n) {
		return n.Value, "", ""
	}
	return "", "text", "write it in quotes"
}

const digitsOnly = "write digits only, without quotes and without a leading zero"

// toInteger only accepts decimal integers. Some YAML readers read 010 as eight, and others as ten.
func toInteger(n *yaml.Node) (any, string, string) {
	if isScalar(n, "!!int") {
		digits := strings.TrimPrefix(n.Value, "-")
		v, err := strconv.ParseInt(n.Value, 10, 64)
		if err == nil && (digits == "0" || digits[0] != '0') && n.Value[0] != '+' {
			return v, "", ""
		}
	}
	return int64(0), "a whole number in decimal", digitsOnly
}

// toUint32 accepts the numbers that the kernel uses for metrics and priorities.
func toUint32(n *yaml.Node) (any, string, string) {
	if isScalar(n, "!!int") && (n.Value == "0" || !strings.HasPrefix(n.Value, "0")) {
		if v, err := strconv.ParseUint(n.Value, 10, 32); err == nil {
			return int64(v), "", ""
		}
	}
	return int64(0), "a whole number, 0 to 4294967295", digitsOnly
}

// toTable does not accept the name of a table, because each host has its own names.
func toTable(n *yaml.Node) (any, string, string) {
	v, want, _ := toUint32(n)
	return v, want, "write its number, without quotes and without a leading zero; that of main is 254"
}

// toMark also accepts hexadecimal numbers, because a mark is a set of bits.
func toMark(n *yaml.Node) (any, string, string) {
	if hex, ok := strings.CutPrefix(strings.ToLower(n.Value), "0x"); ok && isScalar(n, "!!int") {
		if v, err := strconv.ParseUint(hex, 16, 32); err == nil {
			return int64(v), "", ""
		}
	}
	v, want, _ := toUint32(n)
	return v, want, "write one such as 100 or 0x64, without quotes"
}

func toDuration(n *yaml.Node) (any, string, string) {
	if isScalar(n, "!!int") && n.Value == "0" {
		return time.Duration(0), "", ""
	}
	if d, err := time.ParseDuration(n.Value); err == nil && isScalar(n, "!!str") {
		return d, "", ""
	}
	return time.Duration(0), "a duration with its unit", "" // values.WithUnit says what may be meant
}

func toBool(n *yaml.Node) (any, string, string) {
	if isScalar(n, "!!bool") { // if the user writes this tag, any text may follow it
		switch strings.ToLower(n.Value) {
		case "true":
			return true, "", ""
		case "false":
			return false, "", ""
		}
	}
	return false, "true or false", "write true or false, without quotes"
}

func toPreempt(n *yaml.Node) (any, string, string) {
	if yes, want, _ := toBool(n); want == "" {
		return fsm.Preempt{Yes: yes.(bool)}, "", ""
	}
	if d, want, _ := toDuration(n); want == "" && d.(time.Duration) >= 0 {
		return fsm.Preempt{Yes: true, Delay: d.(time.Duration)}, "", ""
	}
	return fsm.Preempt{}, "true, false or a duration with its unit, not negative",
		"write true, false, or how long to wait, such as 30s"
}

// A statusRange has the lowest and the highest HTTP status that passes.
type statusRange [2]int64

// toStatus accepts one status, or the two ends of a range.
func toStatus(n *yaml.Node) (any, string, string) {
	ends := []*yaml.Node{n, n}
	if n.Kind == yaml.SequenceNode && len(n.Content) == 2 {
		ends = n.Content
	}
	least, wantLeast, _ := toInteger(ends[0])
	most, wantMost, _ := toInteger(ends[1])
	if wantLeast+wantMost != "" {
		return statusRange{}, "a status, or the lowest and the highest of a range", "write 200, or [200, 299]"
	}
	return statusRange{least.(int64), most.(int64)}, "", ""
}
