package main

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/template"
)

var (
	//go:embed page.tmpl
	pageText string
	//go:embed further.tmpl
	furtherText string
)

// furtherPage is the page with the results that few users need, relative to the main page.
const furtherPage = "maintainers/measurements.md"

// furtherPath returns the path of furtherPage, given that of the main page.
func furtherPath(path string) string { return filepath.Join(filepath.Dir(path), furtherPage) }

// writePage writes the manual's performance page, its chart and furtherPage. If only parts with
// their own section were measured, it updates those and leaves the rest as it is.
func (r *report) writePage(path string) error {
	if len(r.Series) == 0 {
		return r.updateSections(path)
	}
	rendered := map[string]string{}
	for _, s := range sections {
		text, err := s.render(r, nil)
		if err != nil {
			return fmt.Errorf("write %s: %w", path, err)
		}
		rendered[s.title] = text
	}
	chartPath := strings.TrimSuffix(path, filepath.Ext(path)) + ".svg"
	data := map[string]any{
		"Machine": r.Machine, "Took": r.Took, "Picture": filepath.Base(chartPath),
		"Faults": r.faultTable(baseHeartbeat), "Sizes": r.sizeTable(), "Idle": r.idleTable(),
		"Fabric": r.fabricTable(), "Runs": r.runs(), "Sections": rendered,
	}
	if err := writeTemplate(path, pageText, data); err != nil {
		return err
	}
	if err := writeTemplate(furtherPath(path), furtherText, data); err != nil {
		return err
	}
	return os.WriteFile(chartPath, []byte(r.chart()), 0o644)
}

// writeTemplate executes the template text with data, and writes the result to path.
func writeTemplate(path, text string, data any) error {
	t, err := template.New("page").Parse(text)
	if err != nil {
		return err
	}
	var b strings.Builder
	if err := t.Execute(&b, data); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(b.String()), 0o644)
}
