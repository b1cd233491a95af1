package keepalived

import (
	"path"

	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/keepalived/grammar"
)

// loadProcess reads the name that a vrrp_track_process looks for. It only reports the arguments:
// a search for them fails on every node if the program rewrites its command line, as Redis does.
func (t *tracker) loadProcess(n *node) {
	var process *statement
	for _, s := range t.lines {
		switch {
		case s.keyword() != "process":
		case process != nil:
			n.report(s, Trap, "has no effect: keepalived uses line %d instead", process.pos.Line)
		default:
			process = s
		}
	}
	t.check.Process = path.Base(process.arg(0))
	problem, _ := values.CheckProcessName(t.check.Process)
	t.usable = problem == "" && t.check.Process != "."
	if t.usable && len(process.words) > 2 {
		n.report(process, Lost, grammar.ProcessNameText)
	}
}
