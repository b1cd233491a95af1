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

// writePage writes the page of the manual, and its picture beside it.
func (r *report) writePage(path string) error {
	t, err := template.New("page").Parse(pageText)
	if err != nil {
		return err
	}
	var b strings.Builder
	picture := strings.TrimSuffix(path, filepath.Ext(path)) + ".svg"
	err = t.Execute(&b, map[string]any{
		"Machine": r.Machine, "Took": r.Took, "Picture": filepath.Base(picture),
		"Slower": r.slowerTable(), "Faults": r.faultTable(usual), "Sizes": r.sizeTable(), "Idle": r.idleTable(),
		"Fabric": r.fabricTable(), "Runs": r.runs(),
	})
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
		return err
	}
	return os.WriteFile(picture, []byte(r.picture()), 0o644)
}
