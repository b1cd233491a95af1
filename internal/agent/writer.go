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
	// mostText bounds the text of an event, and that of its effects. So the loop spends little time on it even if there are hundreds.
	mostText = 2000
	// mostListed bounds how many elements of a list are named.
	mostListed = 12
)

// A writer writes an event and its effects for people.
type writer struct {
	text  []byte
	until int // how long the text may become
	now   election.Instant
	state *fsm.State // has the names of the nodes
	// brief says that renewals, answers and what follows from them are only named. Their fields would cost an idle node a tenth more.
	brief bool
}

// step writes what happened, and what was decided. If that fails, the text says so: no mistake here may end a daemon that has leases.
func (w *writer) step(ev core.Event, did []core.Effect) {
	defer func() {
		if why := recover(); why != nil {
			w.add(fmt.Sprintf(" (the rest cannot be written: %v)\n", why))
		}
	}()
	w.until = mostText
	all := []core.Event{ev}
	if several, ok := ev.(core.Several); ok {
		all = several.Events
	}
	for i, ev := range all {
		if w.full("", len(all)-i) {
			break
		}
		switch ev := ev.(type) {
		case nil:
			w.add("the process ends at once\n")
		case core.Applied:
			w.applied(ev.State)
		default:
			w.line("", ev)
		}
	}
	w.until = len(w.text) + mostText
	for i, e := range did {
		if w.full("    -> ", len(did)-i) {
			break
		}
		w.line("    -> ", e)
	}
}

// full reports whether there is no room for another line, and then writes how many are left out.
func (w *writer) full(before string, left int) bool {
	if len(w.text) < w.until {
		return false
	}
	w.add(before, "and ", strconv.Itoa(left), " more\n")
	return true
}

func (w *writer) add(words ...string) {
	for _, s := range words {
		w.text = append(w.text, s...)
	}
}

// line writes the name of a type, and the fields of its value.
func (w *writer) line(before string, of any) {
	v := reflect.ValueOf(of)
	w.add(before, v.Type().Name())
	if !w.brief || !w.named(of) {
		w.fields(v, true)
	}
	w.add("\n")
}

// named reports whether a value belongs to the renewal of leases, and then writes who has sent it, if it is a datagram.
func (w *writer) named(of any) bool {
	switch of := of.(type) {
	case core.Send, core.Contact, core.SetFence:
		return true
	case core.Datagram:
		switch m := of.Message.(type) {
		case election.Renewal:
			w.add(" Renewal From=", w.name(m.From))
			return true
		case election.Answer:
			w.add(" Answer From=", w.name(m.From))
			return true
		}
	}
	return false
}

// applied writes what is new in a state.
func (w *writer) applied(s *fsm.State) {
	was := w.state
	w.state = s
	w.add("Applied Index=", strconv.FormatUint(s.Index, 10), " Revision=", strconv.FormatUint(s.Document.Revision, 10), "\n")
	if was == nil {
		return // all of its history is older than this process
	}
	for _, e := range s.Events {
		if max(e.Index, e.Updated) > was.Index && len(w.text) < w.until {
			w.line("    ", *e)
		}
	}
}

// A field is what the writer has to know of a struct's field.
type field struct {
	at             int
	name           string
	embedded       bool // its own fields stand in its place
	hidden, always bool // always: at the top, no is an answer too
}

// fieldsOf has the exported fields of each type that was written. To ask for them takes longer than to write them.
var fieldsOf sync.Map

func fieldsOfType(t reflect.Type) []field {
	if known, ok := fieldsOf.Load(t); ok {
		return known.([]field)
	}
	var all []field
	for i := range t.NumField() {
		if f := t.Field(i); f.IsExported() {
			all = append(all, field{i, f.Name, f.Anonymous && f.Type.Kind() == reflect.Struct, f.Tag.Get("secret") != "",
				f.Type.Kind() == reflect.Bool || f.Type == reflect.TypeFor[election.Instant]()})
		}
	}
	fieldsOf.Store(t, all)
	return all
}

// fields writes the fields of a struct that say something.
func (w *writer) fields(v reflect.Value, top bool) {
	for _, f := range fieldsOfType(v.Type()) {
		value := v.Field(f.at)
		switch {
		case f.embedded:
			w.fields(value, top)
		case value.IsZero() && !(top && f.always):
		default:
			if !bytes.HasSuffix(w.text, []byte("{")) {
				w.add(" ")
			}
			w.add(f.name, "=")
			if f.hidden {
				w.add("hidden")
			} else {
				w.value(value)
			}
		}
	}
}

// value writes a value. It names what people know by a name.
func (w *writer) value(v reflect.Value) {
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
	case election.Stamp:
		w.add(x.At.String()) // by the clock of the host that wrote it
	case core.Level:
		w.add(levels[x].String())
	case fsm.InstanceID:
		w.add(w.name(x))
	case fsm.Node:
		w.add(x.Name)
	case fsm.Group:
		w.add(x.Name)
	case fsm.Document:
		w.add("revision ", strconv.FormatUint(x.Revision, 10))
	case time.Time:
		w.add(x.UTC().Format(time.RFC3339Nano))
	case error:
		w.word(x.Error())
	case fmt.Stringer:
		w.word(x.String())
	case string:
		w.word(x)
	default:
		if dynamic && v.Kind() == reflect.Struct {
			w.add(v.Type().Name())
		}
		w.parts(v)
	}
}

// parts writes a value that consists of others, or a number.
func (w *writer) parts(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		w.value(v.Elem())
	case reflect.Struct:
		w.add("{")
		w.fields(v, false)
		w.add("}")
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 { // a digest, or a datagram
			w.add(strconv.Itoa(v.Len()), " bytes")
			return
		}
		w.add("[")
		for i := range v.Len() {
			if i == mostListed || len(w.text) >= w.until {
				w.add("and ", strconv.Itoa(v.Len()-i), " more")
				break
			}
			w.value(v.Index(i))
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

func (w *writer) name(id fsm.InstanceID) string {
	if w.state == nil || id.IsZero() {
		return id.Short()
	}
	return w.state.NameOf(id)
}

// word writes a text in quotes if it could be taken for more than one word, or for another line.
func (w *writer) word(s string) {
	s = s[:min(len(s), mostText/4)]
	if s != "" && strings.IndexFunc(s, func(r rune) bool { return r == '"' || r == ' ' || !unicode.IsPrint(r) }) < 0 {
		w.add(s)
	} else {
		w.text = strconv.AppendQuote(w.text, s)
	}
}
