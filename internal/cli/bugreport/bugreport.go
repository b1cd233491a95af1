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
const gatherTimeout = 30 * time.Second

// A Source has what a report is made from.
type Source struct {
	Client     *api.Client
	Socket     string // the daemon's socket
	ConfigFile string // the configuration file
	Version    string // the version of this program
	// Status writes a node's status for people.
	RenderStatus func(*termui.Page, core.Status)
}

// A Missing names files that are missing or not complete, and the reason that they have in common.
type MissingFiles struct {
	Files  []string
	Reason string
}

// A Report is an archive, with what the user should know about it.
type Report struct {
	Node      string
	CreatedAt time.Time
	Archive   []byte // a tar file, compressed with gzip
	Missing   []MissingFiles
}

// Name returns the name for the archive's file.
func (r Report) FileName() string { return r.dirName() + ".tar.gz" }

func (r Report) dirName() string {
	return "quorate-" + r.Node + "-" + r.CreatedAt.UTC().Format("20060102T150405Z")
}

// A part is one file of the archive. get returns its text, a function that writes it, or a value for JSON. With an error it returns
// what could be had all the same.
type archiveFile struct {
	name, description string
	collect           func() (any, error)
}

func (f archiveFile) contents() ([]byte, error) {
	content, err := f.collect()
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
	text, marshalErr := json.MarshalIndent(content, "", " ")
	return append(text, '\n'), errors.Join(err, marshalErr)
}

// Gather makes a report. It collects all parts at the same time.
func Gather(ctx context.Context, src Source) Report {
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	g := &collector{Source: src, ctx: ctx}
	g.config, g.configErr = config.Load(src.ConfigFile)
	if g.configErr == nil {
		g.redactedConfig = redact.Copy(&g.redactor, *g.config)
	}
	if configErrs, ok := errors.AsType[config.Errors](g.configErr); ok {
		for _, e := range configErrs { // it shows a value, which may be a secret
			g.redactor.Placeholder(e.Error())
			g.redactor.Placeholder(e.Render(termui.Screen{}))
		}
		g.configErr = fmt.Errorf("%s cannot be understood, and line %d is the first that is wrong: `quorate check %[1]s` says why", src.ConfigFile, configErrs[0].Line)
	}
	g.status, g.statusErr = src.Client.Status(ctx)
	host, _ := os.Hostname()
	r := Report{Node: cmp.Or(g.status.Node, g.redactedConfig.Node, host), CreatedAt: time.Now()}
	parts := g.archiveFiles()
	texts, errs := make([][]byte, len(parts)), make([]error, len(parts))
	var wg sync.WaitGroup
	for i, p := range parts {
		wg.Go(func() { texts[i], errs[i] = p.contents() })
	}
	wg.Wait()
	var archive, content bytes.Buffer // writing to memory does not fail
	z := gzip.NewWriter(&archive)
	t := tar.NewWriter(z)
	add := func(file string, text []byte) {
		_ = t.WriteHeader(&tar.Header{Name: r.dirName() + "/" + file, Mode: 0o600, Size: int64(len(text)), ModTime: r.CreatedAt.Truncate(time.Second), Typeflag: tar.TypeReg})
		_, _ = t.Write(text)
	}
	for i, p := range parts {
		if errs[i] != nil {
			r.addMissing(p.name, string(g.redactor.Scrub([]byte(errs[i].Error()))))
		}
		if len(texts[i]) > 0 {
			fmt.Fprintf(&content, "%-14s %s\n", p.name, p.description)
			add(p.name, g.redactor.Scrub(texts[i]))
		}
	}
	add("README.txt", fmt.Appendf(nil, readmeFormat, r.Node, r.CreatedAt.UTC().Format(time.RFC3339), src.Version, &content, r.missingText()))
	_ = t.Close()
	_ = z.Close()
	r.Archive = archive.Bytes()
	return r
}

const readmeFormat = `A report of node %s, made at %s by quorate %s.

%s%s
Passwords, the arguments of programs, and what follows the host in the URLs of checks are left out: each has a name
such as hidden01 in its place. Keys are never read. Names and addresses of hosts are in it.
`

func (r *Report) addMissing(file, reason string) {
	for i := range r.Missing {
		if r.Missing[i].Reason == reason {
			r.Missing[i].Files = append(r.Missing[i].Files, file)
			return
		}
	}
	r.Missing = append(r.Missing, MissingFiles{[]string{file}, reason})
}

// missing returns a text that says what is missing.
func (r *Report) missingText() string {
	if len(r.Missing) == 0 {
		return ""
	}
	out := "\nMissing, or not whole:\n\n"
	for _, m := range r.Missing {
		out += fmt.Sprintf("%s:\n  %s\n", humanize.Join(m.Files), strings.ReplaceAll(m.Reason, "\n", "\n  "))
	}
	return out
}
