package secrets

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/secretscan"
)

// markerPrefix begins every marker. A marker is a short word without digits, so that the support bundle's
// search for values that look like secrets cannot hide a leak. It is a valid VRRP password.
const markerPrefix = "zqxjvk"

// fragmentLen is the number of consecutive characters of a key or token that count as a leak. Messages
// truncate long values, so a search for the whole secret would miss some.
const fragmentLen = 12

// A scanner creates markers, and searches for them and for other secrets.
type scanner struct {
	markers int
	needles []string
}

func newScanner() *scanner { return &scanner{needles: []string{markerPrefix}} }

// newMarker returns a marker that differs from the earlier ones.
func (s *scanner) newMarker() string {
	s.markers++
	return fmt.Sprintf("%s%c%c", markerPrefix, 'a'+s.markers/26, 'a'+s.markers%26)
}

// add makes the scanner search for a secret that the product has generated.
func (s *scanner) add(secret string) {
	for fragment := range slices.Chunk([]byte(secret), fragmentLen) {
		if len(fragment) == fragmentLen {
			s.needles = append(s.needles, string(fragment))
		}
	}
}

// addToken is like add for a witness token, whose address is not secret.
func (s *scanner) addToken(token string) {
	_, secret, _ := strings.Cut(token, "/")
	s.add(secret)
}

// find returns the first secret in text, as it is encoded there, or "".
func (s *scanner) find(text []byte) string {
	for _, needle := range s.needles {
		if form := secretscan.Find(text, needle); form != "" {
			return form
		}
	}
	return ""
}

// check fails the test if text, which place describes, contains a secret.
func (s *scanner) check(t *testing.T, place string, text []byte) {
	t.Helper()
	form := s.find(text)
	if form == "" {
		return
	}
	at := max(bytes.Index(text, []byte(form)), 0)
	t.Errorf("%s shows a secret (%q), want none:\n%s", place, form, text[max(at-300, 0):min(at+100, len(text))])
}

// newFile returns testdata/quorate.yaml with its markers and the given values. NODE remains in the text.
func (s *scanner) newFile(t *testing.T, dir, token string) string {
	text := string(must.Get(os.ReadFile("testdata/quorate.yaml"))(t))
	_, text, _ = strings.Cut(text, "\n") // the comment
	text = regexp.MustCompile("SECRET").ReplaceAllStringFunc(text, func(string) string { return s.newMarker() })
	s.addToken(token)
	return strings.NewReplacer("DIR", dir, "TOKEN", token).Replace(text)
}

// requireCoverage fails the test unless each field of the configuration that can hold a secret has one.
func (s *scanner) requireCoverage(t *testing.T, cfg *config.Config) {
	covered := map[string]bool{}
	s.collectCovered(reflect.ValueOf(cfg), covered)
	for _, name := range secretscan.Fields(reflect.TypeOf(cfg)) {
		if !covered[name] {
			t.Errorf("%s can hold a secret, but has no marker: set its key in testdata/quorate.yaml, and make "+
				"whatever uses the secret fail in testCluster", name)
		}
	}
}

func (s *scanner) collectCovered(v reflect.Value, covered map[string]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		s.collectCovered(v.Elem(), covered)
	case reflect.Slice, reflect.Map:
		for _, item := range v.Seq2() {
			s.collectCovered(item, covered)
		}
	case reflect.Struct:
		for f, value := range v.Fields() {
			switch {
			case !f.IsExported():
			case f.Tag.Get("secret") == "":
				s.collectCovered(value, covered)
			case s.find(fmt.Append(nil, value.Interface())) != "":
				covered[v.Type().String()+"."+f.Name] = true
			}
		}
	}
}
