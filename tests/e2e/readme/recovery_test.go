package readme

import (
	"slices"
	"strings"
	"testing"
)

// The manual has one recovery procedure. The sections on a shared witness and on a moved cluster
// state only how they differ from it, and this file applies those differences to its steps.

const (
	recoveryPage    = "disaster-recovery.md"
	recoverySection = "Recover from the loss of a majority"
	previewCommand  = "quorate recover"
	recoverCommand  = "quorate recover --yes n2,n3"
	startCommand    = "systemctl start quorate"
	deleteCommand   = "rm -r /var/lib/quorate"
)

// indexOfCommand returns the position of the first step with the command.
func indexOfCommand(t *testing.T, steps []step, command string) int {
	t.Helper()
	i := slices.IndexFunc(steps, func(st step) bool { return st.command == command })
	if i < 0 {
		t.Fatalf("the steps %+v lack the command %q", steps, command)
	}
	return i
}

// generalRecoverySteps returns the recovery procedure without the output that describes the nodes of
// its example, so that the steps also fit another cluster.
func generalRecoverySteps(t *testing.T) []step {
	t.Helper()
	steps := readSteps(t, recoveryPage, recoverySection)
	preview := &steps[indexOfCommand(t, steps, previewCommand)]
	firstLine, _, _ := strings.Cut(preview.output, "\n")
	preview.output = firstLine + "\n...\n"
	status := indexOfCommand(t, steps, "quorate status")
	return slices.Delete(steps, status, status+1)
}

// witnessRecoverySteps returns the recovery of n1 after the loss of n2. The cluster has a shared witness
// in place of the member n3, so the manual says to skip the commands for n3.
func witnessRecoverySteps(t *testing.T) []step {
	t.Helper()
	steps := generalRecoverySteps(t)
	i := indexOfCommand(t, steps, recoverCommand)
	steps = slices.Replace(steps, i, i+1, readSteps(t, recoveryPage, "Recover with a shared witness")...)
	return slices.DeleteFunc(steps, func(st step) bool { return st.host == "n3" })
}

// movedClusterSteps returns the steps that resume a cluster on new addresses. They include the
// recovery up to the start of n1, with all three nodes as survivors.
func movedClusterSteps(t *testing.T) []step {
	t.Helper()
	recovery := generalRecoverySteps(t)
	for i := range indexOfCommand(t, recovery, recoverCommand) {
		recovery[i].host = "all"
		recovery[i].output = strings.Replace(recovery[i].output, "node n1", "node ...", 1)
	}
	if !strings.Contains(readSection(t, recoveryPage, recoverySection), "`"+deleteCommand+"`") {
		t.Fatalf("section %q of %s lacks `%s` for the other survivors", recoverySection, recoveryPage, deleteCommand)
	}
	start := indexOfCommand(t, recovery, startCommand)
	deletions := []step{{host: "n2", command: deleteCommand}, {host: "n3", command: deleteCommand}}
	recovery = slices.Insert(recovery[:start+1], start, deletions...)

	steps := readSteps(t, "nodes.md", "Move a cluster to new IP addresses")
	return slices.Insert(steps, indexOfCommand(t, steps, startCommand), recovery...)
}
