package config

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

var secretName = regexp.MustCompile(`pass|secret|token|auth|credential|header|^env`)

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
			if want == "" && secretName.MatchString(k.name) {
				t.Errorf("the name %s.%s suggests a secret, but its kind is none that canHoldSecret knows", s.path, k.name)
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

// TestWithoutSecrets checks what a redacted error still says. tests/e2e/secrets checks what it omits.
func TestWithoutSecrets(t *testing.T) {
	const header = "cluster: prod\nnode: n1\npeers: [10.0.0.1]\nkey_file: /key\n"
	const web = "vips: {web: {addresses: [10.0.0.200/24]}}\n"
	for _, c := range []struct{ text, want string }{
		{"lease: soon\n" + web, "f:5:8: lease: must be a duration"},
		{"vips: {web: {addresses: [10.0.0.200/24], pass:word}}", "f:5:42: vips.web: unknown key"},
		{"vips: {web: {addresses: [10.0.0.200/24, word]}}", "f:5:41: vips.web.addresses[1]: "},
		{"vips: {web: {addresses: [10.0.0.200/24]}, word}", "f:5:47: vips: is empty"},
		{"checks: {db: {http: 'http://me:word/'}}\n" + web, `f:5:21: checks.db.http: must be a URL: invalid port "…"`},
		{"bgp: {password: @word}", "f:5:17: invalid YAML: an unquoted value cannot start with @"},
	} {
		_, full := Host{}.Parse("f", []byte(header+c.text))
		err := WithoutSecrets(fmt.Errorf("load: %w", full))
		got := fmt.Sprint(err)
		if !strings.HasPrefix(got, c.want) || !strings.HasSuffix(got, "run `quorate check` on the file for details") {
			t.Errorf("the redacted error for %q is %q, want %q, and a pointer to quorate check", c.text, got, c.want)
		}
		if wrapped := errors.Join(err, errors.New("more")); WithoutSecrets(wrapped) != wrapped {
			t.Errorf("WithoutSecrets changed %q, want an error that is already redacted to stay as it is", wrapped)
		}
	}
}
