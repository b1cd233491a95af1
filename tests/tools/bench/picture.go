package main

import (
	"fmt"
	"slices"
	"strings"
)

// Measures of the picture, in its own units.
const (
	names   = 240 // left of the lanes
	lane    = 18
	gap     = 12 // between two faults
	figures = 230
	wide    = 950
	above   = 28
)

var colours = map[string]string{ours: "#1565c0", theirs: "#6d6d6d", tuned: "#9e9e9e", frr: "#a8741a"}

// picture has a lane for each fault and contender, with a dot for each run and a line at the
// median.
func (r *report) picture() string {
	var lanes []*Series
	most := 1.0
	for _, f := range faults {
		for _, who := range contenders {
			s := r.find(who, f, millis(usual), 1)
			if s != nil {
				most = max(most, percentile(s.Values, 90), s.median()*1.3)
			}
			lanes = append(lanes, s)
		}
	}
	height := above + len(faults)*(len(contenders)*lane+gap) + 24
	x := func(ms float64) float64 { return names + min(ms/most, 1)*(wide-names-figures) }
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" `, wide, height)
	fmt.Fprintf(&b, `font-family="sans-serif" font-size="12" fill="#222"><rect width="%d" height="%d" fill="#fff"/>`+
		"\n", wide, height)
	fmt.Fprintf(&b, `<text x="%d" y="16">%s</text>`+"\n", names,
		"Downtime in ms at the default lease. Each dot is one run, and the line is the median.")
	for ms := 0.0; ms <= most; ms += step(most) {
		fmt.Fprintf(&b, `<path d="M%.1f %dV%d" stroke="#ddd"/><text x="%.1f" y="%d" text-anchor="middle">%.0f</text>`+
			"\n",
			x(ms), above, height-20, x(ms), height-6, ms)
	}
	for i, s := range lanes {
		y := above + float64(i/len(contenders)*(len(contenders)*lane+gap)+i%len(contenders)*lane) + lane/2
		if i%len(contenders) == 0 {
			fmt.Fprintf(&b, `<text x="4" y="%.1f" font-weight="bold">%s</text>`+"\n", y+4,
				strings.ReplaceAll(faultNames[faults[i/len(contenders)]], "`", ""))
		}
		if s != nil {
			s.draw(&b, x, y)
		}
	}
	return b.String() + "</svg>\n"
}

// step is between two lines of the scale.
func step(most float64) float64 {
	steps := []float64{1, 2, 5, 10, 20, 50, 100, 200, 500, 1000}
	return steps[max(0, slices.IndexFunc(steps, func(s float64) bool { return most/s <= 8 }))]
}

// draw draws one lane.
func (s *Series) draw(b *strings.Builder, x func(float64) float64, y float64) {
	colour := colours[s.Who]
	fmt.Fprintf(b, `<g fill="%s">`, colour)
	for _, v := range s.Values {
		fmt.Fprintf(b, `<circle cx="%.1f" cy="%.1f" r="3" fill-opacity="0.4"/>`, x(v), y)
	}
	fmt.Fprintf(b, `<path d="M%.1f %.1fv%d" stroke="%s" stroke-width="2"/>`, x(s.median()), y-lane/2+2, lane-4, colour)
	fmt.Fprintf(b, `<text x="%d" y="%.1f">%s %s</text>`, wide-figures+14, y+4, s.Who, number(s.median(), "ms"))
	if two := s.twoOwners(); two > 0 {
		fmt.Fprintf(b, `<text x="%d" y="%.1f" fill="#c62828">two owners %s</text>`, wide-104, y+4, number(two, "ms"))
	}
	b.WriteString("</g>\n")
}
