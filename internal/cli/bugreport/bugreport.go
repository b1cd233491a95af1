// Package bugreport collects in one archive what somebody needs to find out why a node did what it did. If
// something cannot be had, the archive names it and the reason, and has the rest.
package bugreport

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/redact"
	"github.com/quorate/quorate/internal/util/termui"
)

// mostTime is how long a report may take. Whoever needs one is in trouble, and does not want to wait.
const mostTime = 30 * time.Second

// A Source has what a report is made from.
type Source struct {
	Client  *api.Client
	Socket  string // the daemon's socket
	Config  string // the configuration file
	Version string // the version of this program
	// Status writes a node's status for people.
	Status func(*termui.Page, core.Status)
}

// A Missing names files that are missing or not complete, and the reason that they have in common.
type Missing struct {
	Files []string
	Why   string
}

// A Report is an archive, with what the user should know about it.
type Report struct {
	Node    string
	At      time.Time
	Archive []byte // a tar file, compressed with gzip
	Missing []Missing
}

// Name returns the name for the archive's file.
func (r Report) Name() string { return r.folder() + ".tar.gz" }

func (r Report) folder() string {
	return "quorate-" + r.Node + "-" + r.At.UTC().Format("20060102T150405Z")
}

// A part is one file of the archive. get returns its text, a function that writes it, or a value for JSON. With an error it returns
// what could be had all the same.
type part struct {
	file, what string
	get        func() (any, error)
}

func (p part) text() ([]byte, error) {
	content, err := p.get()
	switch v := content.(type) {
	case []byte:
		return v, err
	case func(*termui.Page):
		page := &termui.Page{Screen: termui.Screen{Width: 120}}
		v(page)
		return []byte(page.String()), err
	}
	if v := reflect.ValueOf(content); err != nil && (!v.IsValid() || v.IsZero()) {
		return nil, err
	}
	text, failed := json.MarshalIndent(content, "", " ")
	return append(text, '\n'), errors.Join(err, failed)
}

// Gather makes a report. It collects all parts at the same time.
func Gather(ctx context.Context, from Source) Report {
	ctx, cancel := context.WithTimeout(ctx, mostTime)
	defer cancel()
	g := &gathering{Source: from, ctx: ctx}
	g.config, g.configErr = config.Load(from.Config)
	if g.configErr == nil {
		g.clean = redact.Of(&g.hide, *g.config)
	}
	if wrong, ok := errors.AsType[config.Errors](g.configErr); ok {
		for _, e := range wrong { // it shows a value, which may be a secret
			g.hide.Name(e.Error())
			g.hide.Name(e.On(termui.Screen{}))
		}
		g.configErr = fmt.Errorf("%s cannot be understood, and line %d is the first that is wrong: `quorate check %[1]s` says why", from.Config, wrong[0].Line)
	}
	g.status, g.statusErr = from.Client.Status(ctx)
	host, _ := os.Hostname()
	r := Report{Node: cmp.Or(g.status.Node, g.clean.Node, host), At: time.Now()}
	parts := g.parts()
	texts, errs := make([][]byte, len(parts)), make([]error, len(parts))
	var all sync.WaitGroup
	for i, p := range parts {
		all.Go(func() { texts[i], errs[i] = p.text() })
	}
	all.Wait()
	var archive, content bytes.Buffer // writing to memory does not fail
	z := gzip.NewWriter(&archive)
	t := tar.NewWriter(z)
	add := func(file string, text []byte) {
		_ = t.WriteHeader(&tar.Header{Name: r.folder() + "/" + file, Mode: 0o600, Size: int64(len(text)), ModTime: r.At.Truncate(time.Second), Typeflag: tar.TypeReg})
		_, _ = t.Write(text)
	}
	for i, p := range parts {
		if errs[i] != nil {
			r.miss(p.file, string(g.hide.Scrub([]byte(errs[i].Error()))))
		}
		if len(texts[i]) > 0 {
			fmt.Fprintf(&content, "%-14s %s\n", p.file, p.what)
			add(p.file, g.hide.Scrub(texts[i]))
		}
	}
	add("README.txt", fmt.Appendf(nil, readme, r.Node, r.At.UTC().Format(time.RFC3339), from.Version, &content, r.missing()))
	_ = t.Close()
	_ = z.Close()
	r.Archive = archive.Bytes()
	return r
}

const readme = `A report of node %s, made at %s by quorate %s.

%s%s
Passwords, the arguments of programs, and what follows the host in the URLs of checks are left out: each has a name
such as hidden01 in its place. Keys are never read. Names and addresses of hosts are in it.
`

func (r *Report) miss(file, why string) {
	for i := range r.Missing {
		if r.Missing[i].Why == why {
			r.Missing[i].Files = append(r.Missing[i].Files, file)
			return
		}
	}
	r.Missing = append(r.Missing, Missing{[]string{file}, why})
}

// missing returns a text that says what is missing.
func (r *Report) missing() string {
	if len(r.Missing) == 0 {
		return ""
	}
	out := "\nMissing, or not whole:\n\n"
	for _, m := range r.Missing {
		out += fmt.Sprintf("%s:\n  %s\n", humanize.All(m.Files), strings.ReplaceAll(m.Why, "\n", "\n  "))
	}
	return out
}
