package main

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/template"
)

//go:embed page.tmpl
var pageText string

// writePage writes the manual's performance page, and its chart in the same directory. If only
// parts with their own section were measured, it updates those and leaves the rest as it is.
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
	t, err := template.New("page").Parse(pageText)
	if err != nil {
		return err
	}
	var b strings.Builder
	chartPath := strings.TrimSuffix(path, filepath.Ext(path)) + ".svg"
	err = t.Execute(&b, map[string]any{
		"Machine": r.Machine, "Took": r.Took, "Picture": filepath.Base(chartPath),
		"Faults": r.faultTable(baseHeartbeat), "Sizes": r.sizeTable(), "Idle": r.idleTable(),
		"Fabric": r.fabricTable(), "Runs": r.runs(), "Sections": rendered,
	})
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
		return err
	}
	return os.WriteFile(chartPath, []byte(r.chart()), 0o644)
}
