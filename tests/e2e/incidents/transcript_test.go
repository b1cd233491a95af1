package incidents

import (
	"fmt"
	"regexp"
	"strings"
	"text/tabwriter"
)

// transcript returns what `quorate status` prints on each node, without what differs between runs.
func (s *site) transcript() string {
	var all []string
	for _, h := range s.poweredNodes() {
		out, _ := h.run("status") // the exit code reflects the verdict
		all = append(all, h.Name+"# quorate status\n"+string(out))
	}
	text := strings.NewReplacer(s.lab.Dir(), "/lab", "/"+s.lab.ID()+"-disk", "").Replace(strings.Join(all, "\n"))
	for _, m := range masks {
		text = m.pattern.ReplaceAllString(text, m.replacement)
	}
	if readOnlyError.MatchString(text) {
		// Which write fails, and whether the node misses log entries, depends on whether it was the leader.
		text = readOnlyError.ReplaceAllString(text, "...: read-only file system")
		text = strings.NewReplacer(", catching up", "", "  catching up", "").Replace(text)
	}
	return alignTables(text)
}

var readOnlyError = regexp.MustCompile(`\w+ \S+: read-only file system`)

// masks remove times, identifiers, the Raft leader, and what depends on the kernel and the init system.
var masks = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{regexp.MustCompile(`; fence bpf.*`), "; ..."},
	{regexp.MustCompile(`(?m)^((?:web|wan)  +\S+  +\S.*?  +)\S.*?(  10\.0\.\d+\.20[01]/24)`), "$1...  ...  ...$2"},
	{regexp.MustCompile(`(?m)(:7950  +)leader(, |$)`), "$1"},
	{regexp.MustCompile(`(instance|forget) [0-9a-f]{8}`), "$1 ..."},
	{regexp.MustCompile(`(failovers in) \w+`), "$1 ..."},
	{regexp.MustCompile(`in the cluster of n\d \(\S+\)`), "in the cluster of NODE"},
	{regexp.MustCompile("(`quorate remove n.` on) n."), "$1 NODE"},
	{regexp.MustCompile("run `systemctl (?:enable --now|(re)start) quorate`"), "${1}start the daemon"},
	{regexp.MustCompile("run `systemctl (?:enable --now|(re)start) quorate-witness`"), "${1}start the witness"},
	{regexp.MustCompile("`(journalctl -u|systemctl status) quorate`"), "the daemon's log"},
	{regexp.MustCompile("`(journalctl -u|systemctl status) quorate-witness`"), "the witness's log"},
	// The error for a silent host depends on which timer expires first.
	{regexp.MustCompile(`(connecting from n. to \w+): (i/o timeout|connection timed out|no route to host)`), "$1: no reply"},
	{regexp.MustCompile(`(?m) +$`), ""},
}

var columnGap = regexp.MustCompile(`(\S)  +`)

// alignTables aligns the columns again, whose widths the masked values have determined.
func alignTables(text string) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, columnGap.ReplaceAllString(text, "$1\t"))
	_ = w.Flush() // a strings.Builder cannot fail
	return out.String()
}
