// Package redact removes secrets from data that leaves the host and may be read by others.
//
// A struct tag such as `secret:"all"` declares which part of a field's value may be secret:
//
//	all        the whole value
//	url        everything except the scheme and host
//	arguments  everything except the first word, which is the program
//
// A test in internal/config requires this tag on every configuration key whose value may be secret.
package redact

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// A Redactor replaces secrets with placeholders. The same secret always gets the same placeholder,
// so equal values stay equal. The zero value is ready to use, and a Redactor is safe for concurrent
// use.
type Redactor struct {
	mu           sync.Mutex
	placeholders map[string]string
}

// Placeholder returns the placeholder for the secret s, and remembers s so that Scrub can replace
// it in text. A placeholder is short enough to be a valid VRRP password.
func (r *Redactor) Placeholder(s string) string {
	if s == "" {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.placeholders == nil {
		r.placeholders = map[string]string{}
	}
	if r.placeholders[s] == "" {
		number := fmt.Sprintf("%02d", len(r.placeholders)+1)
		r.placeholders[strings.Clone(s)] = "hidden"[:8-min(len(number), 8)] + number
	}
	return r.placeholders[s]
}

// redactField returns the value of a struct field, redacted according to its secret tag.
func (r *Redactor) redactField(f reflect.StructField, v reflect.Value) reflect.Value {
	tag, ok := f.Tag.Lookup("secret")
	if !ok || v.IsZero() {
		return v
	}
	out := reflect.New(v.Type()).Elem()
	switch {
	case tag == "all" && v.Kind() == reflect.String:
		out.SetString(r.Placeholder(v.String()))
	case tag == "all" && v.Kind() == reflect.Array && v.Type().Elem().Kind() == reflect.Uint8:
		// The byte array holds a string that is padded with zero bytes.
		text := make([]byte, v.Len())
		reflect.Copy(reflect.ValueOf(text), v)
		reflect.Copy(out, reflect.ValueOf([]byte(r.Placeholder(strings.TrimRight(string(text), "\x00")))))
	case tag == "url" && v.Kind() == reflect.String:
		out.SetString(r.redactURL(v.String()))
	case tag == "arguments" && v.Type() == reflect.TypeFor[[]string]():
		words := slices.Clone(v.Interface().([]string))
		for i, word := range words {
			if i == 0 {
				words[i] = Program(word)
			} else {
				words[i] = r.Placeholder(word)
			}
		}
		out.Set(reflect.ValueOf(words))
	default: // replace the value with its zero value
		// Remember the value's text form, so that Scrub can replace it in text.
		if text, ok := v.Interface().(encoding.TextMarshaler); ok {
			b, _ := text.MarshalText()
			r.Placeholder(string(b))
		}
	}
	return out
}

// redactURL replaces everything in a URL except the scheme and host. It also remembers the
// individual parts, so that Scrub can replace them in text.
func (r *Redactor) redactURL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || HostMayBeSecret(u) {
		return r.Placeholder(text)
	}
	for _, part := range append(strings.Split(u.Path, "/"), u.RawQuery) {
		r.Placeholder(part)
	}
	password, _ := u.User.Password() // both are empty if there is no user
	r.Placeholder(u.User.Username())
	r.Placeholder(password)
	for _, values := range u.Query() {
		for _, v := range values {
			r.Placeholder(v)
		}
	}
	origin := u.Scheme + "://" + u.Host + "/"
	if rest := strings.TrimPrefix(text, origin); rest != "" && rest != text || u.User != nil {
		return origin + r.Placeholder(text)
	}
	return text
}

// Copy returns a copy of v, such as a configuration, in which all fields tagged as secret are
// redacted.
func Copy[T any](r *Redactor, v T) T {
	return r.redactValue(reflect.ValueOf(&v).Elem()).Interface().(T)
}

func (r *Redactor) redactValue(v reflect.Value) reflect.Value {
	out := reflect.New(v.Type()).Elem()
	out.Set(v)
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				out.Field(i).Set(r.redactValue(r.redactField(f, v.Field(i))))
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			out.Set(reflect.New(v.Type().Elem()))
			out.Elem().Set(r.redactValue(v.Elem()))
		}
	case reflect.Slice:
		if !v.IsNil() {
			out.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		}
		for i := range v.Len() {
			out.Index(i).Set(r.redactValue(v.Index(i)))
		}
	case reflect.Map:
		if !v.IsNil() {
			out.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		}
		for k, e := range v.Seq2() {
			out.SetMapIndex(k, r.redactValue(e))
		}
	}
	return out
}

// Scrub replaces the secrets that the Redactor has seen so far wherever they occur in text, such as
// a log line or a JSON response. It replaces only values that look like secrets, because a redacted
// argument may be an ordinary word that is common in the text.
func (r *Redactor) Scrub(text []byte) []byte {
	r.mu.Lock()
	var pairs [][]string
	for s, name := range r.placeholders {
		if !looksLikeSecret(s) {
			continue
		}
		quoted, err := json.Marshal(s)
		if err != nil {
			continue
		}
		for _, form := range []string{s, string(quoted[1 : len(quoted)-1]), url.QueryEscape(s), url.PathEscape(s)} {
			pairs = append(pairs, []string{form, name})
		}
	}
	r.mu.Unlock()
	if len(pairs) == 0 {
		return text
	}
	// Replace longer secrets first, because they may contain shorter ones.
	slices.SortFunc(pairs, func(a, b []string) int { return cmp.Or(len(b[0])-len(a[0]), strings.Compare(a[0], b[0])) })
	return []byte(strings.NewReplacer(slices.Concat(pairs...)...).Replace(string(text)))
}

// looksLikeSecret reports whether s has at least 6 bytes including both letters and digits, or has
// at least 16 bytes and is not an absolute path.
func looksLikeSecret(s string) bool {
	digits := strings.ContainsAny(s, "0123456789")
	letters := strings.ContainsFunc(s, func(r rune) bool { return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' })
	likePassword := len(s) >= 6 && digits && letters
	likeToken := len(s) >= 16 && !strings.HasPrefix(s, "/")
	return likePassword || likeToken
}
