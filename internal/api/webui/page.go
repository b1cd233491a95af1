// Package webui embeds the static files of a node's web status page. The files are served
// unmodified, and the page loads its data from the API's /v1/live stream.
package webui

import (
	"embed"
	"net/http"
)

//go:embed static
var files embed.FS

// contentSecurityPolicy allows only same-origin resources, and no inline scripts or styles. In
// browsers that support Trusted Types, it also prevents any string from being inserted as HTML.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// Files returns the handlers for the page and its assets, keyed by http.ServeMux pattern.
func Files() map[string]http.HandlerFunc {
	out := map[string]http.HandlerFunc{"/{$}": fileHandler("index.html")}
	assets := []string{"page.css", "icon.svg", "page.js", "dom.js", "tables.js", "timeline.js", "change.js"}
	for _, name := range assets {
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
		h.Set("Cache-Control", "no-cache") // the files change when the daemon is upgraded
		http.ServeFileFS(w, r, files, "static/"+name)
	}
}
