package agent

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

const (
	// maxTextLen limits the logged text of an event and, separately, that of the effects that it
	// caused. It keeps formatting cheap for the event loop even if one event causes hundreds of
	// effects.
	maxTextLen = 2000
	// maxListItems limits the number of list elements that are printed.
	maxListItems = 12
)

// An eventWriter formats an event and its effects as human-readable text.
type eventWriter struct {
	text  []byte
	limit int // length of text at which output is truncated
	now   election.Instant
	state *fsm.State // used to look up node names
	// If brief is set, lease renewals, their replies and the resulting effects are printed by name
	// only. Printing their fields would add 10% to the cost of an idle node.
	brief bool
}

// writeStep formats an event and its effects. It recovers from a panic and reports it in the text,
// because a formatting bug must not crash a daemon that holds leases.
func (w *eventWriter) writeStep(ev core.Event, effects []core.Effect) {
	defer func() {
		if r := recover(); r != nil {
			w.add(fmt.Sprintf(" (failed to format the rest: %v)\n", r))
		}
	}()
	w.limit = maxTextLen
	all := []core.Event{ev}
	if b, ok := ev.(core.EventBatch); ok {
		all = b.Events
	}
	for i, ev := range all {
		if w.truncateIfFull("", len(all)-i) {
			break
		}
		switch ev := ev.(type) {
		case nil:
			w.add("the process exits immediately\n")
		case core.Applied:
			w.writeApplied(ev.State)
		default:
			w.writeLine("", ev)
		}
	}
	w.limit = len(w.text) + maxTextLen
	for i, e := range effects {
		if w.truncateIfFull("    -> ", len(effects)-i) {
			break
		}
		w.writeLine("    -> ", e)
	}
}

// truncateIfFull reports whether the text has reached its size limit and, if so, appends the number
// of omitted lines.
func (w *eventWriter) truncateIfFull(prefix string, omitted int) bool {
	if len(w.text) < w.limit {
		return false
	}
	w.add(prefix, "and ", strconv.Itoa(omitted), " more\n")
	return true
}

func (w *eventWriter) add(parts ...string) {
	for _, s := range parts {
		w.text = append(w.text, s...)
	}
}

// writeLine writes the type name and the fields of x.
func (w *eventWriter) writeLine(prefix string, x any) {
	v := reflect.ValueOf(x)
	w.add(prefix, v.Type().Name())
	written := false
	if w.brief {
		written = w.writeBrief(x)
	}
	if !written {
		w.writeFields(v, true)
	}
	w.add("\n")
}

// writeBrief reports whether x belongs to routine lease renewal, in which case its fields are not
// printed. For a datagram it writes just the message type and the sender.
func (w *eventWriter) writeBrief(x any) bool {
	switch x := x.(type) {
	case core.Send, core.RaftContact, core.SetFence:
		return true
	case core.Datagram:
		switch m := x.Message.(type) {
		case election.Renewal:
			w.add(" Renewal From=", w.nodeName(m.From))
			return true
		case election.Answer:
			w.add(" Answer From=", w.nodeName(m.From))
			return true
		}
	}
	return false
}

// writeApplied writes the index and revision of a state, and the history events that are new in it.
func (w *eventWriter) writeApplied(s *fsm.State) {
	prev := w.state
	w.state = s
	w.add("Applied Index=", strconv.FormatUint(s.Index, 10))
	w.add(" Revision=", strconv.FormatUint(s.Document.Revision, 10), "\n")
	if prev == nil {
		return // this is the first state since startup, so its history events are not new
	}
	for _, e := range s.Events {
		if max(e.Index, e.Updated) > prev.Index && len(w.text) < w.limit {
			w.writeLine("    ", *e)
		}
	}
}

// A fieldInfo describes an exported struct field for formatting.
type fieldInfo struct {
	index            int
	name             string
	embedded         bool // the fields of the embedded struct are inlined
	secret, showZero bool // if showZero is set, a top-level field is printed even if it is zero
}

// fieldCache maps each type to its exported fields, because looking them up by reflection is slower
// than formatting them.
var fieldCache sync.Map

func exportedFields(t reflect.Type) []fieldInfo {
	if known, ok := fieldCache.Load(t); ok {
		return known.([]fieldInfo)
	}
	var all []fieldInfo
	for i := range t.NumField() {
		if f := t.Field(i); f.IsExported() {
			all = append(all, fieldInfo{
				index:    i,
				name:     f.Name,
				embedded: f.Anonymous && f.Type.Kind() == reflect.Struct,
				secret:   f.Tag.Get("secret") != "",
				showZero: f.Type.Kind() == reflect.Bool || f.Type == reflect.TypeFor[election.Instant](),
			})
		}
	}
	fieldCache.Store(t, all)
	return all
}

// writeFields writes the fields of a struct, omitting most zero values.
func (w *eventWriter) writeFields(v reflect.Value, top bool) {
	for _, f := range exportedFields(v.Type()) {
		value := v.Field(f.index)
		switch {
		case f.embedded:
			w.writeFields(value, top)
		case value.IsZero() && !(top && f.showZero):
		default:
			if !bytes.HasSuffix(w.text, []byte("{")) {
				w.add(" ")
			}
			w.add(f.name, "=")
			if f.secret {
				w.add("hidden")
			} else {
				w.writeValue(value)
			}
		}
	}
}

// writeValue formats a value. Nodes and groups are printed by name.
func (w *eventWriter) writeValue(v reflect.Value) {
	dynamic := v.Kind() == reflect.Interface
	if dynamic {
		v = v.Elem()
	}
	if !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		w.add("none")
		return
	}
	switch x := v.Interface().(type) {
	case election.Instant:
		if x == 0 {
			w.add("0")
		} else {
			w.add(fmt.Sprintf("%+.6fs", x.Sub(w.now).Seconds()))
		}
	case election.Timestamp:
		w.add(x.At.String()) // the timestamp is relative to the sender's clock
	case core.LogLevel:
		w.add(slogLevels[x].String())
	case fsm.InstanceID:
		w.add(w.nodeName(x))
	case fsm.Node:
		w.add(x.Name)
	case fsm.Group:
		w.add(x.Name)
	case fsm.Document:
		w.add("revision ", strconv.FormatUint(x.Revision, 10))
	case *fsm.State:
		w.add("index ", strconv.FormatUint(x.Index, 10))
	case time.Time:
		w.add(x.UTC().Format(time.RFC3339Nano))
	case error:
		w.writeString(x.Error())
	case fmt.Stringer:
		w.writeString(x.String())
	case string:
		w.writeString(x)
	default:
		if dynamic && v.Kind() == reflect.Struct {
			w.add(v.Type().Name())
		}
		w.writeByKind(v)
	}
}

// writeByKind formats a pointer, struct, slice, array or scalar that has no special format.
func (w *eventWriter) writeByKind(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		w.writeValue(v.Elem())
	case reflect.Struct:
		w.add("{")
		w.writeFields(v, false)
		w.add("}")
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 { // a digest or a datagram
			w.add(strconv.Itoa(v.Len()), " bytes")
			return
		}
		w.add("[")
		for i := range v.Len() {
			if i == maxListItems || len(w.text) >= w.limit {
				w.add("and ", strconv.Itoa(v.Len()-i), " more")
				break
			}
			w.writeValue(v.Index(i))
			w.add(" ")
		}
		w.text = bytes.TrimSuffix(w.text, []byte(" "))
		w.add("]")
	default:
		switch {
		case v.CanInt():
			w.text = strconv.AppendInt(w.text, v.Int(), 10)
		case v.CanUint():
			w.text = strconv.AppendUint(w.text, v.Uint(), 10)
		default:
			w.text = fmt.Append(w.text, v.Interface())
		}
	}
}

func (w *eventWriter) nodeName(id fsm.InstanceID) string {
	if w.state == nil || id.IsZero() {
		return id.Short()
	}
	return w.state.NameOf(id)
}

// writeString writes s, quoted if it could be mistaken for several words or lines.
func (w *eventWriter) writeString(s string) {
	s = s[:min(len(s), maxTextLen/4)]
	if s != "" && strings.IndexFunc(s, func(r rune) bool { return r == '"' || r == ' ' || !unicode.IsPrint(r) }) < 0 {
		w.add(s)
	} else {
		w.text = strconv.AppendQuote(w.text, s)
	}
}
