package render

import (
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/termui"
)

// maxSimilarFindings is how many similar findings the text output lists. Each of a thousand groups
// can have a finding of its own.
const maxSimilarFindings = 12

// A similarity is what similar findings have in common.
type similarity struct {
	id       finding.ID
	severity finding.Severity
	node     string
}

// limitSimilar returns the first maxSimilarFindings findings of each similarity, in their order.
func limitSimilar[F any](all []F, key func(F) similarity) (listed []F) {
	counts := map[similarity]int{}
	for _, f := range all {
		k := key(f)
		counts[k]++
		if counts[k] <= maxSimilarFindings {
			listed = append(listed, f)
		}
	}
	return listed
}

// writeOmitted writes the number of findings that limitSimilar has left out, if there are any.
func writeOmitted(p *termui.Page, count int) {
	if count > 0 {
		p.Line("and %d more like these, which --json lists", count)
	}
}
