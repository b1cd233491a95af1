package config

import (
	"reflect"
	"testing"
)

// TestSecretFieldsAreTagged checks the tag of each field whose value can be a secret. Package
// redact uses the tag to remove the value from data that leaves the host.
func TestSecretFieldsAreTagged(t *testing.T) {
	marked := 0
	var walk func(s *section, in reflect.Type)
	walk = func(s *section, in reflect.Type) {
		for i := range s.keys {
			k := &s.keys[i]
			want := ""
			switch {
			case k.kind == kindSecret, k.kind == kindWitness:
				want = "all"
			case k.kind == kindURL && k.nested == nil:
				want = "url"
			case k.form == formCommand && k.nested == nil:
				want = "arguments"
			}
			if k.accessor != nil {
				if k.nested != nil {
					walk(k.nested, elementType(k.get(reflect.New(in).Elem()).Type()))
				}
				continue
			}
			f := in.FieldByIndex(k.fieldIndex(in))
			if want != "" {
				marked++
				if f.Tag.Get("secret") != want {
					t.Errorf("%s.%s can hold a secret, but its field %s.%s lacks the tag `secret:%q`",
						s.path, k.name, in, f.Name, want)
				}
			}
			if k.nested != nil {
				walk(k.nested, elementType(f.Type))
			}
		}
	}
	walk(topKeys, reflect.TypeFor[Config]())
	if marked < 6 {
		t.Errorf("found %d keys that can hold a secret, want at least 6", marked)
	}
}

func elementType(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	return t
}
