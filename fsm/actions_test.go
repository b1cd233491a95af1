package fsm

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestActionsCoverEveryField: only root may have the nodes do something new, and Actions says what
// they do. So each field of a document is known to it, or stands here, among those by which nodes
// do nothing but serve addresses.
func TestActionsCoverEveryField(t *testing.T) {
	for _, tt := range []struct {
		of    any
		serve string
		in    func(any) Document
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
		{Hooks{}, "Timeout Retries", func(v any) Document { return Document{Hooks: v.(Hooks)} }},
	} {
		for i := range reflect.TypeOf(tt.of).NumField() {
			f := reflect.TypeOf(tt.of).Field(i)
			v := reflect.New(reflect.TypeOf(tt.of)).Elem()
			fill(v.Field(i))
			acts := len(tt.in(v.Interface()).Actions()) > 0
			if serves := slices.Contains(strings.Fields(tt.serve), f.Name); acts == serves {
				t.Errorf("%T.%s: in Actions %v, and in the list of this test %v; it must be in one of them",
					tt.of, f.Name, acts, serves)
			}
		}
	}
}

// fill sets a value and all that is in it.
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
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				fill(v.Field(i))
			}
		}
	}
}
