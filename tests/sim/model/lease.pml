/*
 * A Spin model of the lease protocol in docs/maintainers/lease.md. It asserts that two hosts can
 * never send from the VIP at the same instant. docs/maintainers/testing.md has the results.
 *
 * WITHOUT_x disables rule x of lease.md, and WITH_x adds a defect described in its section 2.
 * model_test.go sets these macros in turn, and fails unless Spin then finds two owners.
 *
 * The environment is as hostile as the bounds allow. Every step is optional, so any process may be
 * frozen at any point for any time, while the fence keeps running. Renewals, replies and releases
 * are lost, delayed, duplicated and reordered. Processes restart arbitrarily often. A node that is
 * both owner and voter is modelled as two processes, which may stop together and communicate
 * without delay.
 *
 * With VOTERS = 1, the single voter represents the intersection of both owners' majorities. The
 * other voters are omitted, as if they confirmed everything immediately. With VOTERS = 3,
 * majorities are modelled explicitly.
 *
 * Unless EPOCHS is set, every owner may request a lease at any time, as if all were assigned at
 * once. For a VIP that stays in its group, mutual exclusion does not depend on Raft.
 *
 * Time is true time, in ticks. Every instant is stored relative to now, so the state space is
 * finite without a bound on time. Clocks take their worst-case rates. A lease is measured by the
 * slowest clock, so that LEASE + GRACE lasts DRIFT ticks longer, and a wait by the fastest.
 */

/* ---- The bounds ---- */

#ifndef VOTERS
#define VOTERS 1
#endif
#ifndef OWNERS
#define OWNERS 2
#endif
#ifndef LEASE
#define LEASE 1
#endif
#ifndef GRACE
#define GRACE 1
#endif
#ifndef DRIFT
#define DRIFT 1
#endif
#ifdef TWO_LEASES	/* a renewal may also request a shorter lease */
#define SHORT (LEASE - 1)
#else
#define SHORT LEASE
#endif
#define USEFUL (LEASE + DRIFT)	/* an older renewal allows no deadline */
#ifndef DELAY
#define DELAY USEFUL	/* a release arrives within this many ticks, or never */
#endif

#define PAIRS (VOTERS * OWNERS)
#define VO(v, o) ((v) * OWNERS + (o))

/* ---- Raft: the owner that each entry assigns ---- */

#ifdef EPOCHS
byte owner[EPOCHS + 1];
byte committed;
bit learnt = 1;		/* some node has applied the last committed entry */
byte knows[OWNERS];	/* the last entry that the owner applied, which is its epoch */
byte applied[VOTERS];
byte mustApply[VOTERS];	/* the end of the voter's log when it started */
#define NAMED(o) (knows[o] > 0 && owner[knows[o]] == (o))
#define EPOCH(o) knows[o]
#else
#define NAMED(o) true
#define EPOCH(o) 1
#endif

/* ---- An owner ---- */

byte fence[OWNERS];	/* remaining ticks in which the host can send, including the grace period */
byte notBefore[OWNERS];	/* ticks since its start or last release, up to USEFUL */
byte said[OWNERS];	/* one bit per age: a release with that timestamp is in flight */
byte wait[PAIRS];	/* ticks until the accepted reply may be used */
byte left[PAIRS];	/* ticks until the deadline of the accepted reply; 0 if there is none */
#ifdef FREEZE_BEFORE_WRITE
byte toWrite[OWNERS];	/* like fence, but computed and not yet written; 0 if none */
#define AWAKE(o) (toWrite[o] == 0)
#else
#define AWAKE(o) true
#endif
#ifdef WITHOUT_RECOMPUTE_START_EACH_RENEWAL
bit started[OWNERS];	/* the owner has opened since it was assigned */
#endif

/* An assigned owner sends a renewal in every tick in which it sends no release, so its timestamps
 * are unique. */
#define ASKED(o, at) (NAMED(o) && !(said[o] & (1 << (at))))

/* ---- A voter ---- */

byte silent[VOTERS];	/* remaining ticks of the wait after a restart */
byte note[PAIRS];	/* the lease record: remaining ticks in which the owner may send */
byte stamp[PAIRS];	/* age of the newest renewal in the lease record, up to DELAY */
#ifdef TWO_LEASES
byte longest[VOTERS];	/* the lease bound on disk: the longest hold ever confirmed */
#define LONGEST(v) longest[v]
#else
#define LONGEST(v) (LEASE + GRACE)
#endif

/* The reply in flight from a voter to an owner. */
byte answer[PAIRS];	/* its epoch; 0 if there is no reply */
byte age[PAIRS];	/* age of the timestamp that it echoes */
byte blocked[PAIRS];
#ifdef TWO_LEASES
bit echoesShort[PAIRS];
#define ECHOES_SHORT(p) echoesShort[p]
#else
#define ECHOES_SHORT(p) false
#endif
inline clearAnswer(p) {
	answer[p] = 0; age[p] = 0; blocked[p] = 0;
#ifdef TWO_LEASES
	echoesShort[p] = 0;
#endif
}

#define LEASE_IF(isShort) (isShort -> SHORT : LEASE)

/* ==== The rules of the owner ==== */

/* reply-matches-epoch, ignore-reply-to-void-request: a reply counts only for its epoch, and only
 * if its renewal was sent after the start and after the last release. */
#if !defined(EPOCHS) || defined(WITHOUT_REPLY_MATCHES_EPOCH)
#define OF_EPOCH(o, e) true
#else
#define OF_EPOCH(o, e) (knows[o] == (e))
#endif
#ifdef WITHOUT_IGNORE_REPLY_TO_VOID_REQUEST
#define ASKED_SINCE(o, at) true
#else
#define ASKED_SINCE(o, at) ((at) < notBefore[o])
#endif
#define COUNTS(o, p) (answer[p] && OF_EPOCH(o, answer[p]) && ASKED_SINCE(o, age[p]))

/* deadline-from-send-time, use-requested-lease */
#if defined(WITHOUT_DEADLINE_FROM_SEND_TIME)
#define LEFT(p) USEFUL
#elif defined(WITHOUT_USE_REQUESTED_LEASE)
#define LEFT(p) (USEFUL - age[p])
#else
#define LEFT(p) (LEASE_IF(ECHOES_SHORT(p)) + DRIFT - age[p])
#endif

/* start-from-receipt-time, start-after-blocked */
#if defined(WITHOUT_START_FROM_RECEIPT_TIME)
#define WAIT(p) (blocked[p] > age[p] -> blocked[p] - age[p] : 0)
#elif defined(WITHOUT_START_AFTER_BLOCKED)
#define WAIT(p) 0
#else
#define WAIT(p) blocked[p]
#endif

/* start-and-deadline-from-one-reply: the start and the deadline come from the same reply. Any of a
 * voter's replies may be the last to arrive. */
inline receive(p) {
#ifdef WITHOUT_START_AND_DEADLINE_FROM_ONE_REPLY
	wait[p] = (left[p] && wait[p] < WAIT(p) -> wait[p] : WAIT(p));
	left[p] = (left[p] > LEFT(p) -> left[p] : LEFT(p))
#else
	wait[p] = WAIT(p);
	left[p] = (LEFT(p) > 0 -> LEFT(p) : 0)
#endif
}

/* recompute-start-each-renewal: both the start and the deadline are checked every time. */
#ifdef WITHOUT_RECOMPUTE_START_EACH_RENEWAL
#define MAY_START(o, p) (wait[p] == 0 || started[o])
#else
#define MAY_START(o, p) (wait[p] == 0)
#endif

/* majority-exceeds-half, whole-majority-allows-deadline: n is the latest deadline that every
 * member of a majority allows, in ticks from now plus the grace period, or 0 if there is none. */
#ifdef WITHOUT_MAJORITY_EXCEEDS_HALF
#define MAJORITY 1
#else
#define MAJORITY (VOTERS / 2 + 1)
#endif
inline deadline(o) {
	n = 0; most = 0;
	for (d : 1 .. USEFUL) {
#ifdef WITHOUT_WHOLE_MAJORITY_ALLOWS_DEADLINE
		for (v : 0 .. VOTERS - 1) { most = most + (left[VO(v, o)] > 0 && MAY_START(o, VO(v, o))) }
		for (v : 0 .. VOTERS - 1) { n = (most >= MAJORITY && left[VO(v, o)] >= d -> d + GRACE : n) }
#else
		for (v : 0 .. VOTERS - 1) { most = most + (left[VO(v, o)] >= d && MAY_START(o, VO(v, o))) }
		n = (most >= MAJORITY -> d + GRACE : n);
#endif
		most = 0
	}
	d = 0; v = 0
}

/* Opens the fence until n, and checks mutual exclusion. */
inline write(o) {
#ifdef WITHOUT_RECOMPUTE_START_EACH_RENEWAL
	started[o] = (n > GRACE -> 1 : started[o]);
#endif
	fence[o] = (n > GRACE && n > fence[o] -> n : fence[o]);
	n = 0; most = 0;
	for (i : 0 .. OWNERS - 1) { most = most + (fence[i] > 0) }
	i = 0;
	assert(most <= 1);
	most = 0;
#ifdef WITNESS
	assert(!(WITNESS));	/* fails if the condition WITNESS is reachable */
#endif
	skip
}

/* Frames that passed the fence before it closed can still leave during the grace period. */
inline shut(o) { fence[o] = (fence[o] > GRACE -> GRACE : fence[o]) }

/* remove-before-release, drain-queues-before-release: a release is sent only when no more frames
 * can leave the host. */
#if defined(WITHOUT_REMOVE_BEFORE_RELEASE)
#define MAY_RELEASE(o) true
#elif defined(WITHOUT_DRAIN_QUEUES_BEFORE_RELEASE)
#define MAY_RELEASE(o) (fence[o] <= GRACE)
#else
#define MAY_RELEASE(o) (fence[o] == 0)
#endif
/* release-voids-requests, release-discards-replies */
inline sayReleased(o) {
	said[o] = said[o] | 1;
#ifndef WITHOUT_RELEASE_VOIDS_REQUESTS
	notBefore[o] = 0;
#endif
#ifndef WITHOUT_RELEASE_DISCARDS_REPLIES
	forgetAnswers(o);
#endif
	skip
}

inline forgetAnswers(o) {
	for (v : 0 .. VOTERS - 1) { wait[VO(v, o)] = 0; left[VO(v, o)] = 0 }
	v = 0
}

/* restart-voids-requests: a restart is like a freeze, except that the process loses its state. The
 * fence keeps running, and in this model the new process need not even close it. */
inline restartOwner(o) {
#ifdef WITHOUT_RESTART_VOIDS_REQUESTS
	notBefore[o] = USEFUL;
#else
	notBefore[o] = 0;
#endif
#ifdef EPOCHS
	knows[o] = 0;
#endif
#ifdef FREEZE_BEFORE_WRITE
	toWrite[o] = 0;
#endif
#ifdef WITHOUT_RECOMPUTE_START_EACH_RENEWAL
	started[o] = 0;
#endif
	forgetAnswers(o)
}

/* ==== The rules of the voter ==== */

#ifdef WITHOUT_RECORD_INCLUDES_DRIFT
#define WITH_DRIFT(d) (d)
#else
#define WITH_DRIFT(d) ((d) + DRIFT)
#endif

/* confirm-only-applied-epoch, refuse-superseded-epoch */
#if !defined(EPOCHS)
#define STATE_SAYS(v, e, o) true
#else
#define STATE_NAMES(v, e, o) (applied[v] == (e) && owner[applied[v]] == (o))
#if defined(WITHOUT_CONFIRM_ONLY_APPLIED_EPOCH)
#define STATE_SAYS(v, e, o) (applied[v] < (e) || STATE_NAMES(v, e, o))
#elif defined(WITHOUT_REFUSE_SUPERSEDED_EPOCH)
#define STATE_SAYS(v, e, o) (applied[v] > (e) || STATE_NAMES(v, e, o))
#else
#define STATE_SAYS(v, e, o) STATE_NAMES(v, e, o)
#endif
#endif

/* replay-log-before-confirming */
#if !defined(EPOCHS) || defined(WITHOUT_REPLAY_LOG_BEFORE_CONFIRMING)
#define REPLAYED(v) true
#else
#define REPLAYED(v) (applied[v] >= mustApply[v])
#endif

/* wait-after-restart */
#if defined(WITHOUT_WAIT_AFTER_RESTART)
#define RESTART_WAIT(v) 0
#elif defined(WITH_RESTART_WAIT_OF_TODAY)
#define RESTART_WAIT(v) WITH_DRIFT(SHORT + GRACE)
#elif defined(WITH_RESTART_WAIT_SANS_GRACE)
#define RESTART_WAIT(v) WITH_DRIFT(LONGEST(v) - GRACE)
#else
#define RESTART_WAIT(v) (LONGEST(v) -> WITH_DRIFT(LONGEST(v)) : 0)
#endif

/* write-bound-before-confirming */
#ifdef WITHOUT_WRITE_BOUND_BEFORE_CONFIRMING
#define WRITTEN(v, hold) true
#else
#define WRITTEN(v, hold) (LONGEST(v) >= (hold))
#endif

/* refuse-reordered-renewal, for as long as the lease record exists. */
#ifdef WITHOUT_REFUSE_REORDERED_RENEWAL
#define IN_ORDER(p, at) true
#else
#define IN_ORDER(p, at) (note[p] == 0 || (at) < stamp[p])
#endif

#define MAY_CONFIRM(v, o, at, isShort) (ASKED(o, at) && IN_ORDER(VO(v, o), at) && silent[v] == 0 && REPLAYED(v) \
	&& STATE_SAYS(v, EPOCH(o), o) && WRITTEN(v, LEASE_IF(isShort) + GRACE))

/* report-blocked-time, block-by-address, other-boot-blocks: an owner is blocked by the longest
 * lease record of any other owner. */
#if defined(WITHOUT_REPORT_BLOCKED_TIME)
#define BLOCKS(i, o) false
#elif defined(WITHOUT_BLOCK_BY_ADDRESS)
#define BLOCKS(i, o) ((i) == (o) && (i) != (o))	/* each owner has the address in a different group */
#elif defined(WITHOUT_OTHER_BOOT_BLOCKS)
#define BLOCKS(i, o) ((i) / 2 != (o) / 2)	/* 0 and 1 are one instance on two boots */
#else
#define BLOCKS(i, o) ((i) != (o))
#endif
/* A voter records and blocks according to the addresses in the state that it has applied. */
#ifdef DOCUMENTS
#define HAS_ADDRESS(v, o) (applied[v] > 0 && owner[applied[v]] == (o))
#else
#define HAS_ADDRESS(v, o) true
#endif

/* record-includes-grace */
#ifdef WITHOUT_RECORD_INCLUDES_GRACE
#define NOTED(isShort) WITH_DRIFT(LEASE_IF(isShort))
#else
#define NOTED(isShort) WITH_DRIFT(LEASE_IF(isShort) + GRACE)
#endif
/* record-each-lease, never-shorten-record */
inline take(p, at, isShort) {
#ifndef WITHOUT_RECORD_EACH_LEASE
#ifdef WITHOUT_NEVER_SHORTEN_RECORD
	note[p] = 0;
#endif
	stamp[p] = (note[p] == 0 || stamp[p] > at -> at : stamp[p]);
	note[p] = (note[p] < NOTED(isShort) -> NOTED(isShort) : note[p]);
#endif
	skip
}

/* Computes the blocked time, records the lease and replies, all in one step. An earlier reply that
 * is still in flight is lost. */
inline confirm(v, o, at, isShort) {
	clearAnswer(VO(v, o));
	if
	:: HAS_ADDRESS(v, o) ->
		for (i : 0 .. OWNERS - 1) {
			blocked[VO(v, o)] = (BLOCKS(i, o) && note[VO(v, i)] > blocked[VO(v, o)] -> note[VO(v, i)] : blocked[VO(v, o)])
		}
		i = 0;
		take(VO(v, o), at, isShort)
	:: else
	fi;
	answer[VO(v, o)] = EPOCH(o);
	age[VO(v, o)] = at;
#ifdef TWO_LEASES
	echoesShort[VO(v, o)] = isShort;
#endif
#ifdef PROMPT	/* the reply arrives immediately */
	if
	:: COUNTS(o, VO(v, o)) -> receive(VO(v, o))
	:: else
	fi;
	clearAnswer(VO(v, o))
#endif
}

/* release-keeps-newer-records: a release drops only a lease record with an older timestamp. */
#ifdef WITHOUT_RELEASE_KEEPS_NEWER_RECORDS
#define ENDED_BY(p, at) (note[p] > 0)
#else
#define ENDED_BY(p, at) (note[p] > 0 && stamp[p] > (at))
#endif

inline crashVoter(v) {
#ifdef EPOCHS
	mustApply[v] = (applied[v] > mustApply[v] -> applied[v] : mustApply[v]);
	applied[v] = 0;
#endif
	silent[v] = RESTART_WAIT(v);
	for (i : 0 .. OWNERS - 1) { note[VO(v, i)] = 0; stamp[VO(v, i)] = 0 }
	i = 0
}

/* ==== Time ==== */

inline less(x) { x = (x > 0 -> x - 1 : 0) }
inline older(x, most) { x = (x < most -> x + 1 : most) }

inline tick() {
	for (i : 0 .. OWNERS - 1) {
#ifdef WITHOUT_CLOCK_BOUND
		fence[i] = (fence[i] == GRACE + 1 || fence[i] == 0 -> fence[i] : fence[i] - 1);	/* the owner's clock stops */
#else
		less(fence[i]);
#endif
#if defined(FREEZE_BEFORE_WRITE) && !defined(WITH_RELATIVE_DEADLINE)
		toWrite[i] = (toWrite[i] > 1 -> toWrite[i] - 1 : toWrite[i]);	/* at 1 the deadline has passed, and opens nothing */
#endif
		older(notBefore[i], USEFUL);
		said[i] = (said[i] << 1) & ((1 << DELAY) - 1)
	}
	i = 0;
	for (i : 0 .. PAIRS - 1) {
		less(left[i]); less(wait[i]);
		wait[i] = (left[i] -> wait[i] : 0);
		less(note[i]);
		stamp[i] = (note[i] -> (stamp[i] < DELAY -> stamp[i] + 1 : DELAY) : 0);
		if
		:: answer[i] && age[i] < USEFUL - 1 -> age[i]++
		:: else -> clearAnswer(i)
		fi
	}
	i = 0;
	for (i : 0 .. VOTERS - 1) { less(silent[i]) }
	i = 0
}

/* Symmetry reduction: the voters are interchangeable, and so are two owners unless Raft assigns
 * them. Only one of the states that differ by such a permutation is explored. */
hidden byte held;
inline swap(a, b) { held = a; a = b; b = held }
inline swapPairs(p, q) {
	swap(note[p], note[q]); swap(stamp[p], stamp[q]); swap(left[p], left[q]); swap(wait[p], wait[q]);
	swap(answer[p], answer[q]); swap(age[p], age[q]); swap(blocked[p], blocked[q]);
#ifdef TWO_LEASES
	swap(echoesShort[p], echoesShort[q]);
#endif
}
#define OWNER_KEY(o) (fence[o] + 16 * (notBefore[o] + 8 * said[o]))
#define PAIR_KEY(p) (note[p] + 8 * (stamp[p] + 4 * (left[p] + 4 * (wait[p] + 8 * (age[p] + 4 * blocked[p])))))
#define VOTER_KEY(v) (silent[v] + 8 * (PAIR_KEY(VO(v, 0)) + 8192 * PAIR_KEY(VO(v, 1))))
inline orderVoters(a, b) {
	if
	:: VOTER_KEY(a) > VOTER_KEY(b) ->
		swap(silent[a], silent[b]);
		swapPairs(VO(a, 0), VO(b, 0));
		swapPairs(VO(a, 1), VO(b, 1))
	:: else
	fi
}
inline sort() {
#if OWNERS == 2 && !defined(EPOCHS)
	if
	:: OWNER_KEY(0) < OWNER_KEY(1) ->
		swap(fence[0], fence[1]); swap(notBefore[0], notBefore[1]); swap(said[0], said[1]);
#ifdef FREEZE_BEFORE_WRITE
		swap(toWrite[0], toWrite[1]);
#endif
#ifdef WITHOUT_RECOMPUTE_START_EACH_RENEWAL
		swap(started[0], started[1]);
#endif
		swapPairs(VO(0, 0), VO(0, 1));
#if VOTERS > 1
		swapPairs(VO(1, 0), VO(1, 1));
#endif
#if VOTERS > 2
		swapPairs(VO(2, 0), VO(2, 1));
#endif
		skip
	:: else
	fi;
#endif
#if VOTERS > 1 && OWNERS == 2
	orderVoters(0, 1);
#if VOTERS > 2
	orderVoters(1, 2); orderVoters(0, 1);
#endif
#endif
	skip
}

/* ==== Processes ==== */

proctype Time() {
	byte i;
end:	do
	:: d_step { true -> tick(); sort() }
	od
}

#ifdef EPOCHS
/* An entry has no effect until some node applies it, so the next entry is committed only after
 * that. By symmetry, the first entry assigns owner 0. With DOCUMENTS, each entry moves the address
 * to the other group, and each owner owns one group. */
#ifdef DOCUMENTS
#define OTHER (1 - owner[committed - 1])
#else
#define OTHER 1
#endif
proctype Raft() {
end:	do
#ifdef DOCUMENTS
	:: d_step { committed == 0 && learnt -> committed++; learnt = 0 }
#else
	:: d_step { committed < EPOCHS && learnt -> committed++; learnt = 0 }
#endif
	:: d_step { committed < EPOCHS && learnt && committed > 0 -> committed++; owner[committed] = OTHER; learnt = 0 }
	od
}
#endif

proctype Owner(byte o) {
	byte i, v, n, d, most;
end:	do
	:: d_step { true -> restartOwner(o); sort() }
	/* The owner may stop at any time: on a move, failed check, carrier loss, shutdown or expiry. */
	:: d_step { AWAKE(o) && fence[o] > GRACE -> shut(o); sort() }
	:: d_step { AWAKE(o) && MAY_RELEASE(o) -> sayReleased(o); sort() }
#ifndef PROMPT
#define RECEIVE(x) :: d_step { AWAKE(o) && COUNTS(o, VO(x, o)) -> receive(VO(x, o)); sort() }
	RECEIVE(0)
#if VOTERS == 3
	RECEIVE(1)
	RECEIVE(2)
#endif
#endif
#ifdef EPOCHS
	:: d_step { AWAKE(o) && knows[o] < committed ->
		knows[o]++; learnt = (knows[o] == committed -> 1 : learnt);
#ifdef WITHOUT_RECOMPUTE_START_EACH_RENEWAL
		started[o] = 0;
#endif
#ifndef WITHOUT_NEW_EPOCH_DISCARDS_REPLIES
		forgetAnswers(o)
#endif
	   }
#endif
#ifdef FREEZE_BEFORE_WRITE
	/* The deadline is an instant, so it keeps approaching while the process is frozen after
	 * computing it. The process does nothing else until it has written it. */
	:: d_step { AWAKE(o) && NAMED(o) -> deadline(o); toWrite[o] = n; n = 0; sort() }
	:: d_step { toWrite[o] -> n = toWrite[o]; toWrite[o] = 0; write(o); sort() }
#ifdef WITH_TWO_WRITERS
	:: d_step { toWrite[o] -> shut(o); sort() }
	:: d_step { toWrite[o] && MAY_RELEASE(o) -> sayReleased(o); sort() }
#endif
#else
	/* Otherwise a freeze within this step is equivalent to one before it. */
	:: d_step { NAMED(o) -> deadline(o); write(o); sort() }
#endif
	od
}

proctype Voter(byte v) {
	byte i;
end:	do
#ifdef TWO_LEASES
#define CONFIRM(x, at) \
	:: d_step { MAY_CONFIRM(v, x, at, 0) -> confirm(v, x, at, 0); sort() } \
	:: d_step { MAY_CONFIRM(v, x, at, 1) -> confirm(v, x, at, 1); sort() }
#else
#define CONFIRM(x, at) :: d_step { MAY_CONFIRM(v, x, at, 0) -> confirm(v, x, at, 0); sort() }
#endif
#define RELEASE(x, at) :: d_step { (said[x] & (1 << at)) && ENDED_BY(VO(v, x), at) -> note[VO(v, x)] = 0; stamp[VO(v, x)] = 0; sort() }
#define FROM(x) CONFIRM(x, 0) CONFIRM(x, 1) RELEASE(x, 0) RELEASE(x, 1)
	FROM(0) FROM(1)
#if OWNERS > 2
	FROM(2)
#endif
#if USEFUL > 2
	CONFIRM(0, 2) CONFIRM(1, 2)
#endif
#if DELAY > 2
	RELEASE(0, 2) RELEASE(1, 2)
#endif
#if USEFUL > 3 || DELAY > 3 || (OWNERS > 2 && DELAY > 2) || OWNERS > 3
#error "these bounds need more CONFIRM or RELEASE cases: see above"
#endif
	:: d_step { true -> crashVoter(v); sort() }
#ifdef EPOCHS
	:: d_step { applied[v] < committed -> applied[v]++; learnt = (applied[v] == committed -> 1 : learnt) }
#endif
#ifdef TWO_LEASES
	:: d_step { longest[v] < SHORT + GRACE -> longest[v] = SHORT + GRACE }
	:: d_step { longest[v] < LEASE + GRACE -> longest[v] = LEASE + GRACE }
#endif
	od
}

init {
	byte i;
	atomic {
		for (i : 0 .. OWNERS - 1) { notBefore[i] = USEFUL }
		run Time();
#ifdef EPOCHS
		run Raft();
#endif
		for (i : 0 .. OWNERS - 1) { run Owner(i) }
		for (i : 0 .. VOTERS - 1) { run Voter(i) }
		i = 0
	}
}
