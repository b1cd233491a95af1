package raftnode

import (
	"testing"
)

// One goroutine serves each follower. It must not end while a newer commit is waiting.
func TestOneNotifierCarriesTheNewestCommit(t *testing.T) {
	var n commitNotifier
	for _, step := range []struct {
		call      string
		got, want bool
	}{
		{"claimResend() before any commit of the term", n.claimResend(2), false},
		{"setCommit() of the first commit", n.setCommit(5, 2), true},
		{"setCommit() while the notifier runs", n.setCommit(6, 2), false},
		{"finish() of the outdated commit", n.finish(5, 2), false},
		{"finish() of the newest commit", n.finish(6, 2), true},
		{"setCommit() of an earlier term", n.setCommit(9, 1), false},
		{"claimResend() while idle", n.claimResend(2), true},
		{"claimResend() while the notifier runs", n.claimResend(2), false},
	} {
		if step.got != step.want {
			t.Errorf("%s = %t, want %t", step.call, step.got, step.want)
		}
	}
}
