package compat

import (
	"encoding"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
)

// A fieldSet contains JSON paths of stored fields, such as "command.Retire.Running". List indexes
// and map keys are omitted. Paths start with "command" for a log entry, "state" for a snapshot,
// and "document" for the cluster configuration, wherever that is embedded.
type fieldSet map[string]bool

// declaredFields returns the sorted paths of all fields that this version can store.
func declaredFields() []string {
	fields := fieldSet{}
	fields.addDeclared("command", reflect.TypeFor[fsm.Command]())
	fields.addDeclared("state", reflect.TypeFor[fsm.State]())
	return slices.Sorted(maps.Keys(fields))
}

// addDeclared adds every field that a value of type typ can have in JSON.
func (s fieldSet) addDeclared(path string, typ reflect.Type) {
	switch {
	case isOpaque(typ):
	case typ.Kind() == reflect.Struct:
		for name, fieldType := range jsonFields(typ) {
			child := fieldPath(path, typ, name)
			s[child] = true
			s.addDeclared(child, fieldType)
		}
	default:
		s.addDeclared(path, typ.Elem())
	}
}

// addWritten adds every field that is present in value, the decoded JSON of a value of type typ.
func (s fieldSet) addWritten(path string, typ reflect.Type, value any) {
	switch {
	case value == nil || isOpaque(typ):
	case typ.Kind() == reflect.Pointer:
		s.addWritten(path, typ.Elem(), value)
	case typ.Kind() == reflect.Struct:
		types := jsonFields(typ)
		for name, field := range value.(map[string]any) {
			child := fieldPath(path, typ, name)
			s[child] = true
			s.addWritten(child, types[name], field)
		}
	case typ.Kind() == reflect.Map:
		for _, elem := range value.(map[string]any) {
			s.addWritten(path, typ.Elem(), elem)
		}
	default:
		list, _ := value.([]any) // a byte slice is a string
		for _, elem := range list {
			s.addWritten(path, typ.Elem(), elem)
		}
	}
}

// fieldPath returns the path of the named field of a struct of type parent.
func fieldPath(path string, parent reflect.Type, name string) string {
	if parent == reflect.TypeFor[fsm.Document]() {
		path = "document"
	}
	return path + "." + name
}

// isOpaque reports whether typ is a scalar or has its own encoding, as times and addresses do.
func isOpaque(typ reflect.Type) bool {
	if typ.Implements(reflect.TypeFor[json.Marshaler]()) ||
		typ.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return true
	}
	composite := []reflect.Kind{reflect.Struct, reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}
	return !slices.Contains(composite, typ.Kind())
}

// jsonFields returns the types of a struct's fields by their JSON names, including the fields
// that are promoted from embedded structs.
func jsonFields(typ reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for f := range typ.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		target := f.Type
		if target.Kind() == reflect.Pointer {
			target = target.Elem()
		}
		switch {
		case f.Tag.Get("json") == "-":
		case f.Anonymous && name == "" && target.Kind() == reflect.Struct:
			maps.Copy(fields, jsonFields(target))
		case !f.IsExported():
		case name != "":
			fields[name] = f.Type
		default:
			fields[f.Name] = f.Type
		}
	}
	return fields
}
