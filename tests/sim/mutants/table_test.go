package mutants

// A mutant is the product with one rule disabled. By default TestChaos must detect it. If random
// faults rarely expose the mutant, script or test names a more specific test.
type mutant struct {
	rule string
	body string // replaces the body of the rule's function
	decl string // package-level declarations that body needs
	// maskedBy is set for a rule that is a second line of defence. It names the other rule that
	// prevents the same fault. The test fails only if both rules are disabled.
	maskedBy string
	script   string // the fault script of TestAmbush that detects the mutant
	test     string // the test that detects the mutant, as "PACKAGE TEST"
}

// queuedTest simulates hosts whose transmit queues delay frames. Like TestChaos, it takes seeds.
const queuedTest = "./tests/sim TestQueued"

var mutants = []mutant{
	// The voter.
	{rule: "confirm-only-applied-epoch", body: `return false`},
	{rule: "refuse-superseded-epoch", body: `return false`},
	{
		rule:     "refuse-on-outdated-state",
		body:     `return false`,
		maskedBy: "recompute-start-each-renewal",
		script:   "a snapshot that comes late",
	},
	{rule: "refuse-reordered-renewal", body: `return false`, test: "./election TestVoterRefuses"},
	{rule: "refuse-renewal-before-release", body: `return false`, test: "./election TestReleaseVoidsOlderRenewal"},
	{rule: "limit-renewal-parts", body: `return true`, test: "./election TestRenewalOfManyParts"},
	{
		rule: "cache-only-complete-list",
		body: `return received.HasDigest(r.List)`,
		test: "./internal/agent/core/node TestWronglyNumberedParts",
	},
	{rule: "digest-matches-cached-list", body: `return true`, test: "./election TestDigestMismatch"},
	{rule: "limit-lease-bound", body: `return true`, test: "./election TestVoterRefuses"},
	{rule: "record-each-lease", body: `v.lastConfirmed[groupKey{g.Group, r.From}] = r.Stamp
		delete(v.deferred, groupKey{g.Group, r.From})`},
	{rule: "never-shorten-record", body: `return other`, script: "a shorter lease after a restart"},
	{rule: "block-by-address", body: `
		return func(yield func(leaseRecord) bool) {
			for _, on := range v.records {
				for _, n := range on {
					if n.group == g.Name && !yield(n) {
						return
					}
				}
			}
		}`},
	{
		rule: "other-boot-blocks",
		body: `return k.node != renewal.From`,
		test: "./internal/agent/core/lease TestCopiedDataDirIsBlocked",
	},
	{rule: "leave-other-daemons-vips", body: `return false`, test: "./internal/host TestBelongsToOtherDaemon"},
	{rule: "other-namespace-blocks", body: `return boot`, test: "./internal/host TestBootIDForNamespace"},
	{rule: "record-includes-grace", body: `return r.Lease`},
	{rule: "record-includes-drift", body: `return d`},
	{rule: "report-blocked-time", body: `return 0`},
	{
		rule:     "replay-log-before-confirming",
		body:     `return true`,
		maskedBy: "recompute-start-each-renewal",
		script:   "a log that is not replayed yet",
	},
	{rule: "wait-after-restart", body: `return 0`},
	{rule: "write-bound-before-confirming", body: `return false`},
	{rule: "await-bound-on-disk", body: `return true`, script: "a longer hold is not on the disk"},
	{rule: "refuse-cloned-instance", body: `return false`, test: "./election TestClonedInstance"},

	// The owner.
	{rule: "deadline-from-send-time", body: `return receipt`},
	{rule: "start-from-receipt-time", body: `return sent`},
	{rule: "start-after-blocked", body: `return from`},
	{rule: "use-requested-lease", body: `return from.Add(max(stated, 400*time.Millisecond))`},
	{rule: "start-and-deadline-from-one-reply", maskedBy: "refuse-superseded-epoch", body: `
		c := confirmation{start: earliestStart(startBase(a.Echo.At, receipt), g.Blocked),
			deadline: leaseDeadline(deadlineBase(a.Echo.At, receipt), a.Lease), log: a.Log}
		for _, o := range h.answers[a.From] {
			c.start = min(c.start, o.start)
		}
		return c`},
	// This mutant is a plausible misreading of the protocol: lease records block the owner only
	// until it has first opened the group in this epoch.
	{
		rule:     "recompute-start-each-renewal",
		maskedBy: "refuse-superseded-epoch",
		decl:     `var startedOnce sync.Map`,
		body: `
		at := now
		if e, ok := startedOnce.Load(h); ok && e == h.epoch {
			at = now.Add(1 << 60)
		}
		d, ok := h.deadlineAt(now, at, own)
		if ok = ok && d.After(now); ok {
			startedOnce.Store(h, h.epoch)
		}
		return d, ok`,
	},
	{rule: "whole-majority-allows-deadline", body: `return ascending[len(ascending)-1]`},
	{rule: "ignore-expired-reply", body: `return false`, test: "./election TestRolledBackVoterSetIsForgotten"},
	{rule: "reply-matches-epoch", body: `return true`, test: "./election TestHolderRejectsInvalidAnswers"},
	{
		rule: "reply-matches-list",
		body: `return true`,
		test: "./internal/agent/core/lease TestConfirmationOfOldListIsIgnored",
	},
	{rule: "reply-matches-boot", body: `return true`, test: "./election TestHolderRejectsInvalidAnswers"},
	{
		rule:     "ignore-future-reply",
		body:     `return true`,
		maskedBy: "reply-matches-boot",
		script:   "late full answer to an earlier boot",
	},
	{rule: "ignore-reply-to-void-request", body: `return true`, script: "late full answer after a release"},
	{
		rule: "restart-voids-requests",
		body: `return &Holder{boot: boot, notBefore: -1 << 62, answers: map[fsm.InstanceID][]confirmation{}}`,
		test: "./election TestHolderRejectsInvalidAnswers",
	},
	{rule: "new-epoch-discards-replies", body: `h.epoch = epoch`, test: "./election TestNewEpochForgetsAnswers"},
	{rule: "own-vote-can-be-blocked", body: `
		a, need := m.shared.Voter.HandleRenewal(m.voterInput(), r)
		m.persistLeaseBound(need)
		for i := range a.Groups {
			a.Groups[i].Blocked = 0
		}
		m.Holder.HandleReply(a)`},
	{
		rule: "release-when-reassigned",
		body: `return e.shared.State.Assignments[e.def.Name].Owner == e.shared.Self.ID || e.lifecycle.isOpen()`,
		test: "./internal/agent/core/groups TestReassignmentReleasesGroup",
	},
	{
		rule: "release-on-stale-reply",
		body: `return false`,
		test: "./internal/agent/core/groups TestStaleReplyReleasesGroup",
	},
	{rule: "subtract-clock-jump", body: ``, test: "./tests/sim TestStories/stopped-clock-hears-only"},
	{
		rule: "clock-jump-needs-majority",
		body: `
		var longest time.Duration
		for _, p := range m.retransmit.paths {
			longest = max(longest, p.jumps.jump(m.shared.Now, m.shared.Lease))
		}
		return longest`,
		test: "./tests/sim TestJumpOfOnePeerCostsNothing",
	},
	{
		rule: "stale-after-clock-jump-closes",
		body: `return false`,
		test: "./tests/sim TestStories/stopped-clock-one-voter",
	},
	{rule: "unconfirmed-only-if-configured", body: `return true`},
	{rule: "detect-witness-rollback", body: `return nil`, test: "./internal/cluster TestWitnessRemembers"},
	{rule: "verify-log-entries", body: `return nil`, test: "./election/raftnode/internal/raftlog TestFlippedBitInLog"},
	{rule: "detect-diverged-log", body: `return nil`, test: "./election/raftnode TestDivergedLogIsDetected"},
	{
		rule: "discard-log-that-snapshot-replaces",
		body: `return 0, nil`,
		test: "./election/raftnode TestUncommittedEntriesBelowSnapshot",
	},
	{
		rule: "store-vote-whole",
		body: `
		if err := s.StableStore.SetUint64([]byte(keyLastVoteTerm), term); err != nil {
			return err
		}
		return s.StableStore.Set([]byte(KeyLastVoteCand), candidate)`,
		test: "./election/raftnode TestHalfStoredVote",
	},
	{rule: "raft-state-matches-log", body: `return false`, test: "./election/raftnode TestFailedWriteOfConfiguration"},
	{rule: "adopt-only-newer-log", body: `return true`, test: "./election/raftnode TestReplayedBacklog"},
	{rule: "list-unconfirmed-holders", body: ``, test: "./tests/sim TestUnconfirmedHold"},
	{rule: "await-unconfirmed-holder", body: `return nil`, test: "./tests/sim TestUnconfirmedHold"},
	{rule: "unlist-after-holder-applied", body: `return true`, test: "./tests/sim TestUnconfirmedHold"},
	{
		rule: "remove-holder-only-if-off",
		body: `return a, false`,
		test: "./internal/agent/core/leader TestRemoveUnconfirmedHolder",
	},
	{rule: "recheck-holder-on-removal", body: `return false`, test: "./fsm TestRetireWhoMayHoldOn"},
	{
		rule: "removed-node-needs-confirmation",
		body: `return true`,
		test: "./tests/sim TestRemovedNodeDoesNotHoldUnconfirmed",
	},
	{rule: "unlist-after-last-deadline", body: `return true`, test: "./tests/sim TestUnconfirmedDeadlineIsAwaited"},
	{rule: "added-vip-needs-replies", body: `return true`, test: "./tests/sim TestAddedVIPDoesNotInheritDeadline"},

	// The voter sets.
	{rule: "majority-exceeds-half", body: `return max(1, len(s.Voters)/2)`},
	{rule: "require-previous-voter-set", body: `return VoterSet{}`},
	{rule: "require-newest-voter-set", body: `return []VoterLog{own}`, script: "two changes past the owner's log"},
	{rule: "wait-between-voter-changes", body: `return true`},
	{rule: "voter-change-wait-from-commit", body: `return termCommitted`},
	{
		rule: "commit-before-next-voter-change",
		body: `return true`,
		test: "./internal/agent/core/leader TestChangeWaitsForTheCommit",
	},

	// The release.
	{rule: "release-keeps-newer-records", body: `return boot == released.Boot`},
	{rule: "repeat-release-with-same-stamp", body: `return l.shared.Now`},
	{rule: "release-discards-replies", body: `h.voidBefore(at)`},
	{rule: "release-voids-requests", body: ``, script: "late full answer after a release"},

	// The epoch and the clock.
	{rule: "new-epoch-on-vip-change", body: `return true`},
	{rule: "read-clock-after-dequeue", body: `return a.cfg.Now().Add(-a.cfg.Core.Lease / 20)`},
	{rule: "shorten-deadline-for-slew", body: `return d`, test: "./tests/sim TestStories/slew-after-a-kill"},

	// The order of operations on the host.
	{rule: "cleanup-before-first-renewal", body: `return true`},
	{
		rule: "no-adoption-with-empty-log",
		body: `return false`,
		test: "./internal/agent/core/inherit TestEmptyLogInheritsNothing",
	},
	{
		rule: "adopt-only-intact-group",
		body: `return true`,
		test: "./internal/agent/core/groups TestAdoptedGroupIsReleased",
	},
	{rule: "adopt-earliest-deadline", body: `return inherited[0].Until.Add(1e9)`},
	{
		rule: "no-adoption-without-fence",
		body: ``,
		test: "./internal/agent/core/inherit TestIneligibleHostDropsInherited",
	},
	{rule: "no-release-while-adopted-open", body: `return true`, script: "addresses in other groups after a restart"},
	{
		rule: "replay-log-before-cleanup",
		body: `return true`,
		test: "./internal/agent/core/inherit TestCleanupWaitsForLogReplay",
	},
	{
		rule: "cleanup-covers-whole-config",
		body: `return true`,
		test: "./internal/agent/core/inherit TestCleanupFollowsConfig",
	},
	{rule: "await-address-removal", body: `return false`},
	{rule: "result-matches-request", body: `return 1`},
	{rule: "write-fence-before-adding", body: `
		g.shared.Emit(
			g.installed.ensureRequest(addrs, gen),
			core.SetFence{Group: g.def.Name, Addrs: core.PlainAddrs(addrs), Until: g.lifecycle.deadline},
		)`},
	{rule: "no-address-without-fence", body: `return false`},
	{rule: "fence-on-every-interface", body: `return false`},
	{rule: "close-fence-before-removing", body: ``},
	{rule: "remove-before-release", body: `return true`},
	{rule: "drain-queues-before-release", body: `return removed`},
	{rule: "grace-covers-slowest-queue", body: `return gs.shared.Grace`, test: queuedTest},
	{
		rule: "old-queue-delay-until-drained",
		body: `return q.current[link]`,
		test: "./tests/sim TestStories/moved-from-a-shortened-queue",
	},
	{
		rule: "routed-vip-counts-all-queues",
		body: `return g.maxLinkQueueDelay(addrLists)`,
		test: "./internal/agent/core/groups TestRoutedGroupCountsAllQueues",
	},
	{rule: "longer-queue-voids-replies", body: `return false`, test: queuedTest},
	{
		rule: "no-adoption-behind-slow-queue",
		body: `return false`,
		test: "./tests/sim TestStories/queue-grows-at-a-restart",
	},
	{
		rule: "limit-handover-time",
		body: `return h.isStarted()`,
		test: "./internal/agent/core/groups TestHandoverIsBounded",
	},
	{rule: "end-relay-before-exit", body: `return l.phase != idle`, test: "./tests/sim TestStories/connections-stay"},
	{rule: "relay-from-alias-address", body: `return vip`, test: "./tests/sim TestStories/kept-download-is-flooded"},
	{
		rule: "no-relay-for-exempt-vip",
		body: `return false`,
		test: "./internal/agent/core/groups TestConnectionsAreResetWithoutRelay",
	},
	{
		rule: "resume-behind-fence",
		body: `return true`,
		test: "./internal/agent/core/groups TestLostOwnerResetsConnections",
	},
	{rule: "flush-announcements-before-release", body: `a.Post(ev)`},
	{rule: "drop-late-announcement", body: `return false`},
	{rule: "no-announcement-near-deadline", body: `return deadline`},
	{
		rule: "blocklist-all-configured-vips",
		body: `return nil`,
		test: "./internal/agent/core/inherit TestBlocklistFollowsConfig",
	},
	{rule: "blocklist-keeps-removed-vips", body: `return true`},
	{
		rule: "blocklist-survives-restart",
		body: `return nil`,
		test: "./internal/agent/core/inherit TestBlocklistSurvivesRestart",
	},
	{
		rule: "real-server-only-if-deliberate",
		body: `return true`,
		test: "./internal/agent/core/inherit TestBlocklistDetectsRealServer",
	},
	{
		rule: "no-real-server-for-routed-vip",
		body: `return nil`,
		test: "./internal/agent/core/inherit TestNoRealServerOnAFabric",
	},
	{
		rule: "blocklist-vip-served-elsewhere",
		body: `return false`,
		test: "./internal/agent/core/inherit TestBlocklistIncludesVIPServedElsewhere",
	},
	{rule: "shared-link-local-has-one-owner", body: `
		alone := make([]int, len(d.Groups))
		for i := range alone {
			alone[i] = i
		}
		return alone`, test: "./tests/sim TestStories/one-gateway-of-two-links"},
	{rule: "link-local-exempt-only-on-other-link", body: `
		out := map[vipctl.InterfaceVLAN]bool{}
		for _, l := range list {
			out[vipctl.InterfaceVLAN{Index: l.Attrs().Index}] = true
		}
		return out`, test: "./tests/sim TestStories/gateway-of-a-frozen-owner"},
	{rule: "newest-blocklist-wins", body: `return false`, test: "./internal/host/guard TestNewestCopyWins"},

	// The interfaces of the fence.
	{rule: "internal-only-if-known", body: `return true`, test: "./tests/sim TestStories/nic-joins-a-container-bridge"},
	{rule: "vip-subnet-is-never-internal", body: `return nil`, test: "./tests/sim TestStories/veth-joins-the-lan"},
	{rule: "mark-own-frames", body: `return nil`, test: "./vipctl/fence TestRelayAfterMACChange"},
	{
		rule: "block-vips-on-unfenced-interfaces",
		body: `return nil`,
		test: "./vipctl/fence TestPermanentVIPOnNewInterface",
	},
	{rule: "restore-changed-tables", body: `return false`, test: "./vipctl/fence TestStaleCopyIsReplaced"},
	{
		rule: "adopt-only-identical-programs",
		body: `return old.name == name`,
		test: "./vipctl/fence TestProgramsWithOtherMapsAreReplaced",
	},
	{rule: "track-uplink-changes", body: ``, test: "./vipctl/fence TestAttachAddsUplinks"},
	{rule: "keep-newer-uplinks", body: ``, test: "./vipctl/fence TestUplinkChangesMAC"},
	{rule: "keep-uplinks-until-configured", body: `return true`, test: "./internal/host TestEgressThroughVeth"},
	{
		rule: "blocklist-keeps-interfaces",
		body: `return host.ConfiguredInterfaces(doc)`,
		test: "./internal/host/guard TestInterfacesSurviveClusterRename",
	},

	// The service behind the VIPs.
	{
		rule: "start-only-while-holding",
		body: `return true`,
		test: "./tests/sim TestQueuedStartHookDoesNotBeginInHandover",
	},
	{
		rule: "report-service-until-stopped",
		body: `if m.starting {
				return election.ServiceStarting
			}
			return election.ServiceStopped`,
		test: "./tests/sim TestPlannedMoveOrdersHooks",
	},
	{rule: "await-stop-elsewhere", body: `return 0, true`, test: "./tests/sim TestChainOfMovesAwaitsFirstOwner"},
	{rule: "no-start-after-failed-stop", body: `return false`, test: "./tests/sim TestStories/failed-stop-undoes-move"},
	{rule: "await-before-active", body: `return s.mayBegin`, test: "./tests/sim TestPlannedMoveOrdersHooks"},
	{
		rule: "keep-service-only-without-owner",
		body: `return u.shared.Now < u.until`,
		test: "./tests/sim TestUnownedServiceStops",
	},

	// VRRP routers outside the cluster.
	{
		rule: "own-advert-needs-daemon",
		body: `return len(v.membersAt(a.From)) > 0`,
		test: "./tests/sim TestStories/keepalived-at-a-members-address",
	},
	{
		rule: "advertise-before-extending",
		body: `return false`,
		test: "./tests/sim TestStories/hung-owner-beside-a-backup-router",
	},
	{
		rule: "listen-after-missed-adverts",
		body: ``,
		test: "./tests/sim TestStories/carrier-returns-beside-a-router",
	},
	{
		rule: "companion-yields-with-advertiser",
		body: `return nil, ""`,
		test: "./tests/sim TestStories/companion-yields-with-its-group",
	},
	{
		rule: "companion-needs-vacancy",
		body: `return w.series.count > 0`,
		test: "./tests/sim TestStories/companion-serves-vacant-vips",
	},

	// Builds below fsm.MinLevel.
	{rule: "no-raft-with-old-builds", body: `return true`, test: "./tests/sim TestStories/new-build-is-not-elected"},
	{rule: "exit-beside-old-member", body: `return -1`, test: "./tests/sim TestStories/new-majority-beside-old-owner"},
	{rule: "change-only-after-raise", body: `return nil`, test: "./tests/sim TestStories/removal-before-raise"},

	// At most one cluster with the same name.
	{rule: "bootstrap-needs-all-known-nodes", body: `return nil`, test: "./election TestDecideFormation"},
	{
		rule: "listen-before-bootstrap",
		body: `return false`,
		test: "./election/raftnode TestWipedFirstHostFormsNoSecondCluster",
	},
	{
		rule: "rejoin-never-bootstraps",
		body: `return true`,
		test: "./tests/sim/bubble TestWipedFoundersFormNoSecondCluster",
	},
	{
		rule: "rejoin-never-forces-removal",
		body: `return core.Removal{Node: old.Name, IfUnreachable: old.ID, Stopped: true, By: by}`,
		test: "./tests/sim/bubble TestPartitionedHolderIsNotReplaced",
	},
	{
		rule: "no-election-from-new-address",
		body: `return true`,
		test: "./tests/sim TestStories/majority-at-new-addresses",
	},
	{
		rule: "copy-never-displaces-original",
		body: `return true`,
		test: "./tests/sim TestStories/copy-beside-its-original",
	},
	{rule: "wait-before-recovery", body: `return 0`, test: "./cmd/quorate TestRecoverWaitsForOldLeases"},
	{rule: "recover-only-silent-cluster", body: `return 0`, test: "./internal/witness/server TestRecoveryRequest"},
	{
		rule: "witness-forgets-recovered-cluster",
		body: `return nil`,
		test: "./tests/sim/bubble TestLostHostReturnsAfterRecovery",
	},
	{rule: "yield-only-to-a-majority", body: `return true`, test: "./election TestConflictSupersedesExactlyOneCluster"},
	{
		rule: "exactly-one-cluster-yields",
		body: `return false`,
		test: "./election TestConflictSupersedesExactlyOneCluster",
	},
	{rule: "resume-only-if-rival-yielded", body: `return true`, test: "./election TestExactlyOneClusterSurvives"},
	{
		rule: "superseded-closes-groups",
		body: `return false`,
		test: "./internal/agent/core/groups TestSupersededClusterReleasesGroups",
	},
	{
		rule: "superseded-confirms-nothing",
		body: `return true`,
		test: "./internal/agent/core/groups TestSupersededClusterReleasesGroups",
	},
}
