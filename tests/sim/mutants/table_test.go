package mutants

// A mutant is the product without one rule. What is amiss then shows in TestChaos,
// or in an ambush or a test that was made for what chance hardly ever does. A second
// line is seen only when its first line is away as well; then neither alone is.
type mutant struct {
	rule   string
	body   string // in place of the function's
	decl   string // what the body needs besides
	behind string // the first line
	script string // of TestAmbush
	test   string // "package Test"
}

// queuedRuns are those of hosts that hold frames back. Each has a seed, as those of TestChaos.
const queuedRuns = "./tests/sim TestQueued"

var mutants = []mutant{
	// The voter.
	{rule: "applied-only", body: `return false`},
	{rule: "never-superseded", body: `return false`},
	{rule: "never-older-state", body: `return false`, behind: "anew", script: "a snapshot that comes late"},
	{rule: "asked-in-order", body: `return false`, test: "./election TestVoterRefuses"},
	{rule: "asked-since-release", body: `return false`, test: "./election TestReleaseVoidsOlderRenewal"},
	{rule: "parts-numbered", body: `return true`, test: "./election TestRenewalOfManyParts"},
	{rule: "whole-list", body: `return told.HasDigest(r.List)`, test: "./internal/agent/core/node TestWronglyNumberedParts"},
	{rule: "same-list", body: `return true`, test: "./election TestDigestMismatch"},
	{rule: "hold-bounded", body: `return true`, test: "./election TestVoterRefuses"},
	{rule: "note", body: `v.lastConfirmed[groupKey{g.Group, r.From}] = r.Stamp
		delete(v.deferred, groupKey{g.Group, r.From})`},
	{rule: "note-max", body: `return other`, script: "a shorter lease after a restart"},
	{rule: "note-per-address", body: `
		return func(yield func(leaseRecord) bool) {
			for _, on := range v.records {
				for _, n := range on {
					if n.group == g.Name && !yield(n) {
						return
					}
				}
			}
		}`},
	{rule: "boots-block", body: `return k.node != renewal.From`, test: "./internal/agent/core/lease TestCopiedDataDirIsBlocked"},
	{rule: "others-keep-theirs", body: `return false`, test: "./internal/host TestBelongsToOtherDaemon"},
	{rule: "namespaces-block", body: `return boot`, test: "./internal/host TestBootIDForNamespace"},
	{rule: "grace-counts", body: `return r.Lease`},
	{rule: "drift", body: `return d`},
	{rule: "blocked", body: `return 0`},
	{rule: "log-replayed", body: `return true`, behind: "anew", script: "a log that is not replayed yet"},
	{rule: "restart-wait", body: `return 0`},
	{rule: "longest-written-first", body: `return false`},
	{rule: "longest-durable", body: `return true`, script: "a longer hold is not on the disk"},
	{rule: "clone-refused", body: `return false`, test: "./election TestClonedInstance"},

	// The owner.
	{rule: "let-go-from-sending", body: `return receipt`},
	{rule: "claim-from-receipt", body: `return sent`},
	{rule: "start-after-blocked", body: `return from`},
	{rule: "stated-lease", body: `return from.Add(max(stated, 400*time.Millisecond))`},
	{rule: "one-answer", behind: "never-superseded", body: `
		c := confirmation{start: earliestStart(startBase(a.Echo.At, receipt), g.Blocked),
			deadline: leaseDeadline(deadlineBase(a.Echo.At, receipt), a.Lease), log: a.Log}
		for _, o := range h.answers[a.From] {
			c.start = min(c.start, o.start)
		}
		return c`},
	// As the rules could be misread: what blocks counts until the group was once open
	// under this epoch, and then no more.
	{rule: "anew", behind: "never-superseded", decl: `var startedOnce sync.Map`, body: `
		at := now
		if e, ok := startedOnce.Load(h); ok && e == h.epoch {
			at = now.Add(1 << 60)
		}
		d, ok := h.deadlineAt(now, at, own)
		if ok = ok && d.After(now); ok {
			startedOnce.Store(h, h.epoch)
		}
		return d, ok`},
	{rule: "every-member", body: `return ascending[len(ascending)-1]`},
	{rule: "unexpired", body: `return false`, test: "./election TestRolledBackVoterSetIsForgotten"},
	{rule: "answer-epoch", body: `return true`, test: "./election TestHolderRejectsInvalidAnswers"},
	{rule: "same-list-answered", body: `return true`, test: "./internal/agent/core/lease TestConfirmationOfOldListIsIgnored"},
	{rule: "answer-boot", body: `return true`, test: "./election TestHolderRejectsInvalidAnswers"},
	{rule: "answer-not-of-the-future", body: `return true`, behind: "answer-boot", script: "late answer to an earlier boot"},
	{rule: "answer-since", body: `return true`, script: "late answer after a release"},
	{rule: "this-life", body: `return &Holder{boot: boot, notBefore: -1 << 62, answers: map[fsm.InstanceID][]confirmation{}}`, test: "./election TestHolderRejectsInvalidAnswers"},
	{rule: "epoch-forgets", body: `h.epoch = epoch`, test: "./election TestNewEpochForgetsAnswers"},
	{rule: "own-vote", body: `
		a, need := m.shared.Voter.Renewal(m.voterInput(), r)
		m.persistLeaseBound(need)
		for i := range a.Groups {
			a.Groups[i].Blocked = 0
		}
		m.Holder.HandleReply(a)`},
	{rule: "shut-when-named-away", body: `return g.shared.State.Assignments[g.def.Name].Owner == g.shared.Self.ID || g.lifecycle.isOpen()`, test: "./internal/agent/core/groups TestReassignmentReleasesGroup"},
	{rule: "shut-when-stale", body: `return false`, test: "./internal/agent/core/groups TestStaleReplyReleasesGroup"},
	{rule: "hold-asked", body: `return true`},
	{rule: "witness-remembers", body: `return nil`, test: "./internal/cluster TestWitnessRemembers"},
	{rule: "one-history", body: `return nil`, test: "./election/raftnode TestDivergedLogIsDetected"},
	{rule: "held-on-listed", body: ``, test: "./tests/sim TestHeldOn"},
	{rule: "held-on-awaited", body: `return nil`, test: "./tests/sim TestHeldOn"},
	{rule: "held-on-known", body: `return true`, test: "./tests/sim TestHeldOn"},
	{rule: "held-on-removed", body: `return a, false`, test: "./internal/agent/core/leader TestRemoveUnconfirmedHolder"},
	{rule: "removed-by-state", body: `return false`, test: "./fsm TestRetireWhoMayHoldOn"},
	{rule: "removed-holds-by-proof", body: `return true`, test: "./tests/sim TestRemovedNodeDoesNotHoldUnconfirmed"},
	{rule: "held-on-over", body: `return true`, test: "./tests/sim TestUnconfirmedDeadlineIsAwaited"},
	{rule: "join-by-answers", body: `return true`, test: "./tests/sim TestAddedVIPDoesNotInheritDeadline"},

	// The voter sets.
	{rule: "majority", body: `return max(1, len(s.Voters)/2)`},
	{rule: "predecessor", body: `return VoterSet{}`},
	{rule: "sets-of-answers", body: `return []VoterLog{own}`, script: "two changes past the owner's log"},
	{rule: "spacing", body: `return true`},
	{rule: "spacing-from-commit", body: `return termCommitted`},
	{rule: "change-after-commit", body: `return true`, test: "./internal/agent/core/leader TestChangeWaitsForTheCommit"},

	// The release.
	{rule: "release-order", body: `return boot == released.Boot`},
	{rule: "release-stamp", body: `return l.shared.Now`},
	{rule: "release-forgets", body: `h.voidBefore(at)`},
	{rule: "release-voids", body: ``, script: "late answer after a release"},

	// The epoch and the clock.
	{rule: "reach-is-epoch", body: `return true`},
	{rule: "clock-read-after", body: `return a.cfg.Now().Add(-a.cfg.Core.Lease / 20)`},
	{rule: "slowed-fence", body: `return d`, test: "./tests/sim TestStories/slew-after-a-kill"},

	// The order of things on the host.
	{rule: "sweep-first", body: `return true`},
	{rule: "inherit-by-log", body: `return false`, test: "./internal/agent/core/inherit TestEmptyLogInheritsNothing"},
	{rule: "inherit-in-place", body: `return true`, test: "./internal/agent/core/groups TestAdoptedGroupIsReleased"},
	{rule: "inherited-deadline", body: `return left[0].Until.Add(1e9)`},
	{rule: "inherit-when-fit", body: ``, test: "./internal/agent/core/inherit TestIneligibleHostDropsInherited"},
	{rule: "release-outlives", body: `return true`, script: "addresses in other groups after a restart"},
	{rule: "sweep-replayed", body: `return true`, test: "./internal/agent/core/inherit TestCleanupWaitsForLogReplay"},
	{rule: "sweep-all", body: `return true`, test: "./internal/agent/core/inherit TestCleanupFollowsConfig"},
	{rule: "address-free", body: `return false`},
	{rule: "own-replies", body: `return 1`},
	{rule: "fence-first", body: `
		g.shared.Emit(
			g.ensureRequest(addrs, gen),
			core.SetFence{Group: g.def.Name, Addrs: core.PlainAddrs(addrs), Until: g.lifecycle.deadline},
		)`},
	{rule: "no-fence-no-address", body: `return false`},
	{rule: "fence-everywhere", body: `return false`},
	{rule: "shut-first", body: ``},
	{rule: "gone-first", body: `return true`},
	{rule: "drained-first", body: `return gone`},
	{rule: "queue-stated", body: `return h.shared.Grace`, test: queuedRuns},
	{rule: "queue-outlasts", body: `return q.current[link]`, test: "./tests/sim TestStories/moved-from-a-shortened-queue"},
	{rule: "queue-of-routes", body: `return g.maxLinkQueueDelay(addrLists)`, test: "./internal/agent/core/groups TestRoutedGroupCountsAllQueues"},
	{rule: "queue-lengthened", body: `return false`, test: queuedRuns},
	{rule: "queue-keeps-nothing", body: `return false`, test: "./tests/sim TestStories/queue-grows-at-a-restart"},
	{rule: "part-briefly", body: `return g.handover.closeAt != 0`, test: "./internal/agent/core/groups TestHandoverIsBounded"},
	{rule: "reset-over", body: `return true`},
	{rule: "kept-gone-first", body: `return s.phase != idle`, test: "./tests/sim TestStories/connections-stay"},
	{rule: "kept-aliased", body: `return vip`, test: "./tests/sim TestStories/kept-download-is-flooded"},
	{rule: "kept-silent", body: `return false`, test: "./internal/agent/core/groups TestConnectionsAreResetWithoutRelay"},
	{rule: "resume-behind-fence", body: `return true`, test: "./internal/agent/core/groups TestLostOwnerResetsConnections"},
	{rule: "last-word-first", body: `a.Post(ev)`},
	{rule: "nothing-late", body: `return false`},
	{rule: "announce-guard", body: `return deadline`},
	{rule: "guard-by-document", body: `return nil`, test: "./internal/agent/core/inherit TestBlocklistFollowsConfig"},
	{rule: "guard-after-document", body: `return true`},
	{rule: "guard-outlives", body: `return nil`, test: "./internal/agent/core/inherit TestBlocklistSurvivesRestart"},
	{rule: "serve-on-purpose", body: `return true`, test: "./internal/agent/core/inherit TestBlocklistDetectsRealServer"},
	{rule: "led-by-routes", body: `return nil`, test: "./internal/agent/core/inherit TestNoRealServerOnAFabric"},
	{rule: "guard-what-is-served", body: `return false`, test: "./internal/agent/core/inherit TestBlocklistIncludesVIPServedElsewhere"},
	{rule: "one-node-on-all-links", body: `
		alone := make([]int, len(d.Groups))
		for i := range alone {
			alone[i] = i
		}
		return alone`, test: "./tests/sim TestStories/one-gateway-of-two-links"},
	{rule: "other-link", body: `
		out := map[vipctl.InterfaceVLAN]bool{}
		for _, l := range list {
			out[vipctl.InterfaceVLAN{Index: l.Attrs().Index}] = true
		}
		return out`, test: "./tests/sim TestStories/gateway-of-a-frozen-owner"},
	{rule: "guard-newest", body: `return false`, test: "./internal/host/guard TestNewestCopyWins"},

	// One cluster.
	{rule: "known-must-answer", body: `return nil`, test: "./election TestDecideFormation"},
	{rule: "listen-first", body: `return false`, test: "./election/raftnode TestWipedFirstHostFormsNoSecondCluster"},
	{rule: "join-only", body: `return true`, test: "./tests/sim/bubble TestWipedFoundersFormNoSecondCluster"},
	{rule: "replace-asserts-nothing", body: `return core.Removal{Node: old.Name, IfUnreachable: old.ID, Stopped: true, By: by}`,
		test: "./tests/sim/bubble TestPartitionedHolderIsNotReplaced"},
	{rule: "recover-waits", body: `return 0`, test: "./cmd/quorate TestRecoverWaitsForOldLeases"},
	{rule: "only-for-a-majority", body: `return true`, test: "./election TestConflictSupersedesExactlyOneCluster"},
	{rule: "one-yields", body: `return false`, test: "./election TestConflictSupersedesExactlyOneCluster"},
	{rule: "back-for-good", body: `return true`, test: "./election TestExactlyOneClusterSurvives"},
	{rule: "younger-holds-nothing", body: `return false`, test: "./internal/agent/core/groups TestSupersededClusterReleasesGroups"},
	{rule: "younger-confirms-nothing", body: `return true`, test: "./internal/agent/core/groups TestSupersededClusterReleasesGroups"},
}
