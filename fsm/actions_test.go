package fsm

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// Only root may add side effects to a configuration, and Actions is how they are detected. Every
// field must therefore either appear in Actions or be listed here as having no side effects on its
// own. (Specs has one in combination with Addresses, which the tests of internal/admin cover.)
func TestActionsCoverEveryField(t *testing.T) {
	for _, tt := range []struct {
		of      any
		passive string
		in      func(any) Document
	}{
		{Document{}, "Part Revision MaxHold", func(v any) Document { return v.(Document) }},
		{
			Group{},
			"Name Part Addresses Interface Placement Announce VRRP VMAC Priority Preempt Weight Apart Together Specs " +
				"KeepConnections KeepFor KeepOnFailover Checks TrackInterfaces WhenAllFail OnQuorumLoss",
			func(v any) Document { return Document{Groups: []Group{v.(Group)}} },
		},
		{
			Check{},
			"Name Part Interval Timeout Rise Fall Weight SelectsRole OwnerOnly StartPeriod",
			func(v any) Document { return Document{Checks: []Check{v.(Check)}} },
		},
		{Hooks{}, "Timeout Retries Rerun", func(v any) Document { return Document{Hooks: v.(Hooks)} }},
	} {
		for i := range reflect.TypeOf(tt.of).NumField() {
			f := reflect.TypeOf(tt.of).Field(i)
			v := reflect.New(reflect.TypeOf(tt.of)).Elem()
			fill(v.Field(i))
			acts := len(tt.in(v.Interface()).Actions()) > 0
			if listed := slices.Contains(strings.Fields(tt.passive), f.Name); acts == listed {
				t.Errorf("%T.%s: reported by Actions() = %v, listed as free of side effects = %v; want exactly one of them",
					tt.of, f.Name, acts, listed)
			}
		}
	}
}

// fill recursively sets v to a non-zero value.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				fill(field)
			}
		}
	}
}
