// Package bugreport builds the support bundle of `quorate debug`: one archive with the
// configuration, status, logs and host information that are needed to diagnose a node, with secrets
// redacted. If an item cannot be collected, the archive lists it with the reason and still contains
// everything else.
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

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/redact"
)

// gatherTimeout limits the time to build a report, which is usually wanted in the middle of an
// incident.
const gatherTimeout = 30 * time.Second

// A Source holds the inputs for building a report.
type Source struct {
	Client     *api.Client
	Socket     string // path of the daemon's socket
	ConfigFile string // path of the configuration file
	Version    string // the version of this program
	// RenderStatus renders a node's status as human-readable text.
	RenderStatus func(*termui.Page, nodestatus.Status)
}

// MissingFiles lists files that are absent from the archive or incomplete, and the reason that they
// share.
type MissingFiles struct {
	Files  []string
	Reason string
	cause  error
}

// A Report is a support bundle, together with the details to show to the user.
type Report struct {
	Node      string
	CreatedAt time.Time
	Archive   []byte // a gzip-compressed tar file
	Missing   []MissingFiles
}

// FileName returns the default file name for the archive.
func (r Report) FileName() string { return r.dirName() + ".tar.gz" }

func (r Report) dirName() string {
	return "quorate-" + r.Node + "-" + r.CreatedAt.UTC().Format("20060102T150405Z")
}

// An archiveFile describes one file of the archive. collect returns the content as raw bytes, as a
// function that renders a page, or as a value to encode as JSON. It may return partial content
// along with an error.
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
		page := &termui.Page{} // no wrapping, because Scrub cannot find a secret that spans two lines
		v(page)
		return []byte(page.String()), err
	}
	if v := reflect.ValueOf(content); err != nil && (!v.IsValid() || v.IsZero()) {
		return nil, err
	}
	text, marshalErr := json.MarshalIndent(content, "", " ")
	return append(text, '\n'), errors.Join(err, marshalErr)
}

// Gather builds a report, collecting all files concurrently. Failures are recorded in the report's
// Missing list.
func Gather(ctx context.Context, src Source) Report {
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	col := &collector{Source: src, ctx: ctx}
	col.config, col.configErr = config.LoadAllowingUnknownAddress(src.ConfigFile)
	if col.configErr == nil {
		col.redactedConfig = redact.Copy(&col.redactor, *col.config)
	}
	if configErrs, ok := errors.AsType[config.Errors](col.configErr); ok {
		for _, e := range configErrs { // old lines of the log can quote them in full
			col.redactor.Placeholder(e.Error())
			col.redactor.Placeholder(e.Render(termui.Screen{}))
		}
		col.configErr = fmt.Errorf("%s is invalid (first error on line %d); run `quorate check %[1]s` for details",
			src.ConfigFile, configErrs[0].Line)
	}
	col.status, col.statusErr = src.Client.Status(ctx)
	col.status = col.status.WithoutOutput()
	host, _ := os.Hostname()
	r := Report{Node: cmp.Or(col.status.Node, col.redactedConfig.Node, host), CreatedAt: time.Now()}
	parts := col.archiveFiles()
	texts := make([][]byte, len(parts))
	errs := make([]error, len(parts))
	var wg sync.WaitGroup
	for i, p := range parts {
		wg.Go(func() { texts[i], errs[i] = p.contents() })
	}
	wg.Wait()
	var archive, content bytes.Buffer // writes to a bytes.Buffer cannot fail
	z := gzip.NewWriter(&archive)
	t := tar.NewWriter(z)
	add := func(file string, text []byte) {
		_ = t.WriteHeader(&tar.Header{
			Name:     r.dirName() + "/" + file,
			Mode:     0o600,
			Size:     int64(len(text)),
			ModTime:  r.CreatedAt.Truncate(time.Second),
			Typeflag: tar.TypeReg,
		})
		_, _ = t.Write(text)
	}
	for i, p := range parts {
		if errs[i] != nil {
			r.addMissing(p.name, errs[i], string(col.redactor.Scrub([]byte(errs[i].Error()))))
		}
		if len(texts[i]) > 0 {
			fmt.Fprintf(&content, "%-14s %s\n", p.name, p.description)
			add(p.name, col.redactor.Scrub(texts[i]))
		}
	}
	add("README.txt", fmt.Appendf(nil, readmeFormat, r.Node, r.CreatedAt.UTC().Format(time.RFC3339), src.Version,
		&content, r.missingText()))
	_ = t.Close()
	_ = z.Close()
	r.Archive = archive.Bytes()
	return r
}

const readmeFormat = `Support bundle of node %s, created at %s by quorate %s.

%s%s
Passwords, program arguments, and the paths and queries of health check URLs are replaced with
placeholders such as hidden01. Keys are never read. Host names and addresses are included.
log.txt has the output of health checks and hooks, so read it if those programs can print a secret.
`

// addMissing records that a file is missing because of err, which reason describes without secrets.
func (r *Report) addMissing(file string, err error, reason string) {
	cause := err
	for _, common := range []error{api.ErrNoDaemon, api.ErrNoResponse} {
		if errors.Is(err, common) {
			cause = common
		}
	}
	for i := range r.Missing {
		if errors.Is(err, r.Missing[i].cause) {
			r.Missing[i].Files = append(r.Missing[i].Files, file)
			return
		}
	}
	r.Missing = append(r.Missing, MissingFiles{[]string{file}, reason, cause})
}

// missingText returns the README section that lists the missing files, or "" if there are none.
func (r *Report) missingText() string {
	if len(r.Missing) == 0 {
		return ""
	}
	out := "\nMissing or incomplete:\n\n"
	for _, m := range r.Missing {
		out += fmt.Sprintf("%s:\n  %s\n", humanize.Join(m.Files), strings.ReplaceAll(m.Reason, "\n", "\n  "))
	}
	return out
}
