// Package webui has the files of the page that a browser shows of a node. They are served as they are; what they show
// comes from the API's /v1/live.
package webui

import (
	"embed"
	"net/http"
)

//go:embed static
var files embed.FS

// policy lets the browser run and load what comes from here, as files of their own, and nothing else. Text never becomes
// HTML: browsers that know Trusted Types refuse that altogether.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Files are the page and what belongs to it, by their paths as http.ServeMux has them.
func Files() map[string]http.HandlerFunc {
	out := map[string]http.HandlerFunc{"/{$}": fileHandler("index.html")}
	for _, name := range []string{"page.css", "icon.svg", "page.js", "dom.js", "tables.js", "timeline.js", "change.js"} {
		out["/page/"+name] = fileHandler(name)
	}
	return out
}

func fileHandler(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache") // a new version of the daemon has new files
		http.ServeFileFS(w, r, files, "static/"+name)
	}
}
