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
		text, err := s.render(r)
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
		"Slower": r.slowerTable(), "Faults": r.faultTable(baseHeartbeat), "Sizes": r.sizeTable(), "Idle": r.idleTable(),
		"Fabric": r.fabricTable(), "Runs": r.runs(), "Summary": r.summary(), "Sections": rendered,
	})
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
		return err
	}
	return os.WriteFile(chartPath, []byte(r.chart()), 0o644)
}

// summary returns the headline results as a Markdown list. It omits those that were not measured.
func (r *report) summary() string {
	var b strings.Builder
	find := func(who, what string) *Series { return r.find(who, what, millis(baseHeartbeat), 1) }
	for _, item := range []struct{ fault, title string }{
		{"cut", "Failover after a host failure"},
		{"move", "A planned move"},
	} {
		q := find(nameQuorate, item.fault)
		k := find(nameKeepalived, item.fault)
		tuned := find(nameTuned, item.fault)
		if q != nil && k != nil && tuned != nil {
			fmt.Fprintf(&b, "- **%s** takes %s. Tuned keepalived takes %s, and untuned keepalived %s.\n", item.title,
				formatValue(q.median(), "ms"), formatValue(tuned.median(), "ms"), formatValue(k.median(), "ms"))
		}
	}
	fmt.Fprintf(&b, "- **Two owners at once**, however briefly, occurred in %s with quorate, "+
		"in %s with tuned keepalived, and in %s with untuned keepalived.\n",
		r.splitBrainCount(nameQuorate), r.splitBrainCount(nameTuned), r.splitBrainCount(nameKeepalived))
	cpu := find(nameQuorate, "idle owner")
	memory := find(nameQuorate, "idle owner"+memorySuffix)
	if cpu != nil && memory != nil {
		fmt.Fprintf(&b, "- **An idle owner** of one group uses %s of a CPU core and %s of memory.\n",
			formatValue(cpu.median(), "%"), formatValue(memory.median(), "MB"))
	}
	return b.String()
}

// splitBrainCount returns how many of the measured scenarios had two owners in at least one run.
func (r *report) splitBrainCount(who string) string {
	var measured, split int
	for _, fault := range faults {
		s := r.find(who, fault, millis(baseHeartbeat), 1)
		if s == nil {
			continue
		}
		measured++
		if s.twoOwners() > 0 {
			split++
		}
	}
	return fmt.Sprintf("%d of %s", split, pluralize(measured, "scenario"))
}
