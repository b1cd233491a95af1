package main

import (
	"fmt"
	"slices"
	"strings"
)

// Dimensions of the chart, in SVG user units.
const (
	labelWidth   = 240 // left of the lanes
	laneHeight   = 18
	faultSpacing = 12 // between two faults
	legendWidth  = 230
	chartWidth   = 950
	topMargin    = 28
)

var colours = map[string]string{
	nameQuorate:    "#1565c0",
	nameKeepalived: "#6d6d6d",
	nameTuned:      "#9e9e9e",
	nameFRR:        "#a8741a",
}

// chart returns an SVG with one lane per fault and contender. Each run is a dot, and the median is
// a line.
func (r *report) chart() string {
	var lanes []*Series
	maxMS := 1.0
	for _, f := range faults {
		for _, who := range contenders {
			s := r.find(who, f, millis(baseHeartbeat), 1)
			if s != nil {
				maxMS = max(maxMS, percentile(s.Values, 90), s.median()*1.3)
			}
			lanes = append(lanes, s)
		}
	}
	faultHeight := len(contenders)*laneHeight + faultSpacing
	height := topMargin + len(faults)*faultHeight + 24
	x := func(ms float64) float64 { return labelWidth + min(ms/maxMS, 1)*(chartWidth-labelWidth-legendWidth) }
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" `, chartWidth, height)
	fmt.Fprintf(&b, `font-family="sans-serif" font-size="12" fill="#222"><rect width="%d" height="%d" fill="#fff"/>`+"\n",
		chartWidth, height)
	fmt.Fprintf(&b, `<text x="%d" y="16">%s</text>`+"\n", labelWidth,
		"Downtime in ms at the default lease. Each dot is one run, and the line is the median.")
	for ms := 0.0; ms <= maxMS; ms += gridStep(maxMS) {
		fmt.Fprintf(&b, `<path d="M%.1f %dV%d" stroke="#ddd"/><text x="%.1f" y="%d" text-anchor="middle">%.0f</text>`+"\n",
			x(ms), topMargin, height-20, x(ms), height-6, ms)
	}
	for i, s := range lanes {
		y := topMargin + float64(i/len(contenders)*faultHeight+i%len(contenders)*laneHeight) + laneHeight/2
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

// gridStep returns the distance between grid lines, in milliseconds.
func gridStep(maxMS float64) float64 {
	steps := []float64{1, 2, 5, 10, 20, 50, 100, 200, 500, 1000}
	return steps[max(0, slices.IndexFunc(steps, func(s float64) bool { return maxMS/s <= 8 }))]
}

// draw draws one lane.
func (s *Series) draw(b *strings.Builder, x func(float64) float64, y float64) {
	colour := colours[s.Who]
	fmt.Fprintf(b, `<g fill="%s">`, colour)
	for _, v := range s.Values {
		fmt.Fprintf(b, `<circle cx="%.1f" cy="%.1f" r="3" fill-opacity="0.4"/>`, x(v), y)
	}
	fmt.Fprintf(b, `<path d="M%.1f %.1fv%d" stroke="%s" stroke-width="2"/>`,
		x(s.median()), y-laneHeight/2+2, laneHeight-4, colour)
	fmt.Fprintf(b, `<text x="%d" y="%.1f">%s %s</text>`,
		chartWidth-legendWidth+14, y+4, s.Who, formatValue(s.median(), "ms"))
	if two := s.twoOwners(); two > 0 {
		fmt.Fprintf(b, `<text x="%d" y="%.1f" fill="#c62828">two owners %s</text>`,
			chartWidth-104, y+4, formatValue(two, "ms"))
	}
	b.WriteString("</g>\n")
}
