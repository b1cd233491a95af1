// Package secretscan supports tests that plant secrets and then search the output for them.
package secretscan

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// Fields returns the fields that can hold a secret in t and the types that it contains, as TYPE.FIELD.
func Fields(t reflect.Type) (names []string) {
	seen := map[reflect.Type]bool{}
	var walk func(reflect.Type)
	walk = func(t reflect.Type) {
		for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct || seen[t] {
			return
		}
		seen[t] = true
		for f := range t.Fields() {
			if f.Tag.Get("secret") != "" {
				names = append(names, t.String()+"."+f.Name)
			}
			walk(f.Type)
		}
	}
	walk(t)
	return names
}

// Find searches text for the secret in several encodings, and ignores line wrapping. It returns the
// form that it found, or "". The secret must not contain white space.
func Find(text []byte, secret string) string {
	inHex := hex.EncodeToString([]byte(secret))
	forms := []string{secret, inHex, strings.ToUpper(inHex)}
	// A text has three base64 forms, depending on its offset in the encoded data.
	for before := range 3 {
		whole := base64.StdEncoding.EncodeToString(append(make([]byte, before), secret...))
		forms = append(forms, whole[(before*8+5)/6:len(whole)-4])
	}
	asNumbers := strings.Trim(fmt.Sprint([]byte(secret)), "[]")
	forms = append(forms, strings.ReplaceAll(asNumbers, " ", ","), strings.ReplaceAll(asNumbers, " ", ""))
	text = bytes.Join(bytes.Fields(text), nil)
	for _, form := range forms {
		if bytes.Contains(text, []byte(form)) {
			return form
		}
	}
	return ""
}

// ExtractBundle returns the files of a support bundle, keyed by name.
func ExtractBundle(t testing.TB, archive []byte) map[string][]byte {
	t.Helper()
	z := must.Get(gzip.NewReader(bytes.NewReader(archive)))(t)
	files := map[string][]byte{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		must.Do(t, err)
		files[path.Base(h.Name)] = must.Get(io.ReadAll(r))(t)
	}
}
