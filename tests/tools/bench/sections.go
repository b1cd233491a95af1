package main

import (
	_ "embed"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/template"
)

var (
	//go:embed year.tmpl
	yearText string
	//go:embed cable.tmpl
	cableText string
	//go:embed disks.tmpl
	disksText string
	//go:embed pauses.tmpl
	pausesText string
	//go:embed connections.tmpl
	connectionsText string
	//go:embed packets.tmpl
	packetsText string
	//go:embed large.tmpl
	largeText string
	//go:embed results.tmpl
	resultsText string
)

// A section is a section of the page that one part of the benchmark measures. It can be updated
// without the rest of the page, and then states its own date and machine.
type section struct {
	title string               // of the part
	text  string               // the template, whose first line is the heading
	table func(*report) string // returns "" if the part was not measured
	runs  func(*report) string
}

var sections = []section{
	{yearTitle, yearText, (*report).yearTable, (*report).yearRuns},
	{cableTitle, cableText, (*report).cableTable, (*report).cableRuns},
	{disksTitle, disksText, (*report).diskTable, (*report).diskRuns},
	{connectionsTitle, connectionsText, (*report).moveTable, (*report).moveRuns},
	{pausesTitle, pausesText, (*report).pauseTable, (*report).pauseRuns},
	{packetsTitle, packetsText, (*report).packetTable, (*report).packetRuns},
	{largeTitle, largeText, (*report).largeTable, (*report).largeRuns},
}

// sectionTitles returns the values of -only that can be combined with -page.
func sectionTitles() []string {
	var titles []string
	for _, s := range sections {
		titles = append(titles, s.title)
	}
	return titles
}

// measuredSections returns the sections for which the report has results.
func (r *report) measuredSections() []section {
	return slices.DeleteFunc(slices.Clone(sections), func(s section) bool { return s.table(r) == "" })
}

// heading returns the section's first line, including the newline.
func (s section) heading() string {
	line, _, _ := strings.Cut(s.text, "\n")
	return line + "\n"
}

// render returns the section's Markdown with the results in r. own describes the run if it is not
// that of the rest of the page, and is nil otherwise.
func (s section) render(r *report, own *machine) (string, error) {
	t, err := template.New(s.title).Parse(s.text)
	if err != nil {
		return "", err
	}
	if _, err := t.New("results").Parse(resultsText); err != nil {
		return "", err
	}
	var b strings.Builder
	err = t.Execute(&b, map[string]any{"Machine": own, "Table": s.table(r), "Runs": s.runs(r)})
	return b.String(), err
}

// path returns the path of the page that has the section, given that of the main page.
func (s section) path(mainPath string) string {
	if strings.Contains(furtherText, "{{.Sections."+s.title+"}}") {
		return furtherPath(mainPath)
	}
	return mainPath
}

// updateSections replaces the measured sections of the pages, and leaves the rest as it is.
func (r *report) updateSections(mainPath string) error {
	for _, s := range r.measuredSections() {
		path := s.path(mainPath)
		if err := r.updateSection(path, s); err != nil {
			return fmt.Errorf("update %s: %w", path, err)
		}
	}
	return nil
}

func (r *report) updateSection(path string, s section) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := s.render(r, &r.Machine)
	if err != nil {
		return err
	}
	page, err := replaceSection(string(old), s.heading(), text)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(page), 0o644)
}

// replaceSection returns page with the section that starts with heading replaced by section.
func replaceSection(page, heading, section string) (string, error) {
	before, rest, ok := strings.Cut(page, "\n"+heading)
	if !ok {
		return "", fmt.Errorf("the page has no heading %q", strings.TrimSpace(heading))
	}
	if _, after, ok := strings.Cut(rest, "\n## "); ok {
		section += "\n## " + after
	}
	return before + "\n" + section, nil
}
