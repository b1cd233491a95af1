package nstest

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// NFT runs a script of the nft command on the host, and returns its output.
func (h *Host) NFT(t testing.TB, script string) string {
	t.Helper()
	return h.runNFT(t, script, "-f", "-")
}

// Ruleset returns the output of `nft list ruleset` with the given options and the tables sorted.
func (h *Host) Ruleset(t testing.TB, options ...string) string {
	t.Helper()
	out := h.runNFT(t, "", append(options, "list", "ruleset")...)
	tables := strings.SplitAfter(out, "\n}\n")
	slices.Sort(tables)
	return strings.Join(tables, "")
}

// Handles returns the numbers of the host's nftables tables, sets, chains and rules. Each gets a
// new number when it is written again.
func (h *Host) Handles(t testing.TB) []string {
	t.Helper()
	return regexp.MustCompile(`# handle \d+`).FindAllString(h.Ruleset(t, "--handle"), -1)
}

func (h *Host) runNFT(t testing.TB, input string, args ...string) string {
	t.Helper()
	var out []byte
	h.Run(t, func() (err error) {
		cmd := exec.Command("nft", args...)
		cmd.Stdin = strings.NewReader(input + "\n")
		if out, err = cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("nft %s: %w\n%.2000s", strings.Join(args, " "), err, out)
		}
		return nil
	})
	return string(out)
}
