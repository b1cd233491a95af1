package webui

import (
	"encoding/hex"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestFiles checks that every file is served and every referenced file exists, and that the page
// uses no external resources or inline scripts.
func TestFiles(t *testing.T) {
	mux := http.NewServeMux()
	for path, serve := range Files() {
		mux.HandleFunc(path, serve)
	}
	get := func(path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w
	}
	all := must.Get(fs.ReadDir(files, "static"))(t)
	types := map[string]string{"html": "text/html", "css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}
	named := regexp.MustCompile(`(?:src|href)="([^"]*)"|from '\./([^']*)'`)
	inline := regexp.MustCompile(`(?i)<script>|<style|\sstyle=|\son[a-z]+=|javascript:|https?://|` +
		`innerHTML|outerHTML|insertAdjacentHTML|document\.write|eval\(`)
	for _, f := range all {
		path := "/page/" + f.Name()
		if f.Name() == "index.html" {
			path = "/"
		}
		w := get(path)
		kind := types[f.Name()[strings.LastIndex(f.Name(), ".")+1:]]
		if w.Code != http.StatusOK || !strings.HasPrefix(w.Header().Get("Content-Type"), kind) ||
			!strings.Contains(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("GET %s = %d with headers %v, want 200, Content-Type %s and the policy default-src 'none'",
				path, w.Code, w.Header(), kind)
		}
		text := strings.ReplaceAll(w.Body.String(), "http://www.w3.org/2000/svg", "")
		if found := inline.FindString(text); found != "" {
			t.Errorf("%s contains %q, want no inline code, HTML injection or external resource", path, found)
		}
		for _, m := range named.FindAllStringSubmatch(text, -1) {
			if at := "/page/" + strings.TrimPrefix(m[1]+m[2], "page/"); get(at).Code != http.StatusOK {
				t.Errorf("%s refers to %s, which is not served", path, at)
			}
		}
	}
}

// TestNodeColours checks that no node has the green, amber, red or magenta of a severity.
func TestNodeColours(t *testing.T) {
	css := must.Get(files.ReadFile("static/page.css"))(t)
	colours := regexp.MustCompile(`--n\d: #(\w{6})`).FindAllStringSubmatch(string(css), -1)
	if len(colours) == 0 {
		t.Fatal("page.css defines no node colours, want --n0 and following")
	}
	for _, m := range colours {
		rgb := must.Get(hex.DecodeString(m[1]))(t)
		if rgb[2] <= max(rgb[0], rgb[1]) {
			t.Errorf("page.css has %s, want a colour in which blue dominates", m[0])
		}
	}
}
