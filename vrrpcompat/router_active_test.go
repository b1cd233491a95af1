package vrrpcompat

import (
	"net/netip"
	"strings"
	"testing"
	"time"
)

func toBackup() []Effect { return []Effect{Unbind{}, StateChanged{Active, Backup, CauseOutranked}} }

func TestActive_6_4_3_L655_Shutdown(t *testing.T) {
	r := active(t)
	// 665, 670: stop serving the VIPs before asking the other routers to take over
	r.step(Shutdown{}, Unbind{}, SendAdvert{PriorityRelease}, StateChanged{Active, Initialize, CauseShutdown})
	r.wantNoTimer() // 660
	r.step(r.advert(highAddr, 200))
}

func TestActive_6_4_3_L680_AdverTimer(t *testing.T) {
	r := active(t)
	for range 5 {
		r.wantWakeIn(sec)
		r.tickAtWake(SendAdvert{100}) // 685, 690
	}
}

// After a slightly late Tick, the timer keeps its original phase. After a very late one, missed
// adverts are not made up.
func TestActive_6_4_3_L690_KeepsTheBeat(t *testing.T) {
	r := active(t)
	r.after(sec+300*ms).step(Tick{}, SendAdvert{100})
	r.wantWakeIn(700 * ms)
	r.after(10*sec).step(Tick{}, SendAdvert{100})
	r.wantWakeIn(sec)
	r.after(2*sec).step(Tick{}, SendAdvert{100}) // the next is due this instant: it was missed
	r.wantWakeIn(sec)
}

// Line 685: the router advertises its own interval, not one learned from the previous Active
// router.
func TestActive_6_4_3_L685_OwnInterval(t *testing.T) {
	r := backup(t, func(c *RouterConfig) { c.Virtual.Interval = 25 })
	r.step(r.advertWithInterval(300, highAddr, 200))
	r.tickAtWake(toActive(CauseSilence)...)
	r.wantWakeIn(250 * ms)
}

func TestActive_6_4_3_L705_PriorityZeroIsAnswered(t *testing.T) {
	r := active(t)
	r.after(400*ms).step(r.advert(highAddr, PriorityRelease), SendAdvert{100}) // 710
	r.wantWakeIn(sec)                                                          // 715
	r.wantState(Active)
}

func TestActive_6_4_3_L725_HigherPriorityWins(t *testing.T) {
	r := active(t)
	r.after(400*ms).step(r.advertWithInterval(200, lowAddr, 101), toBackup()...) // 740, 765, and no priority 0
	r.wantWakeIn(2 * down100)                                                    // 745 to 760
}

func TestActive_6_4_3_L735_EqualPriorityHigherAddressWins(t *testing.T) {
	r := active(t)
	r.step(r.advert(highAddr, 100), toBackup()...)
}

func TestActive_6_4_3_L735_EqualPriorityLowerAddressLoses(t *testing.T) {
	r := active(t)
	r.step(r.advert(lowAddr, 100), SendAdvert{100}, Announce{})
	r.wantState(Active)
}

// RFC 9568, section 6.4.3: addresses are compared as unsigned integers in network byte order.
func TestActive_6_4_3_L735_AddressesAreUnsigned(t *testing.T) {
	for _, c := range []struct {
		local, remote string
		remoteWins    bool
	}{
		{"10.0.0.1", "192.0.2.1", true},
		{"192.0.2.1", "10.0.0.1", false},
		{"127.255.255.255", "128.0.0.0", true},
		{"9.0.0.0", "10.0.0.0", true}, // a string comparison would give the opposite result
		{"10.0.0.255", "10.0.1.0", true},
		{"10.0.1.0", "10.0.0.255", false},
	} {
		r := newRig(t)
		r.step(LinkUp{netip.MustParseAddr(c.local)})
		r.router.Step(r.now, Startup{})
		r.tickAtWake()
		r.router.Step(r.now, r.advert(netip.MustParseAddr(c.remote), 100))
		if won := r.router.State() == Backup; won != c.remoteWins {
			t.Errorf("equal priorities, remote %s, local %s: remote router wins = %v, want %v",
				c.remote, c.local, won, c.remoteWins)
		}
	}
}

func TestActive_6_4_3_L735_IPv6(t *testing.T) {
	r := newRig(t, func(c *RouterConfig) {
		c.Virtual.Family = IPv6
		c.Virtual.Addresses = addrs("fe80::7", "2001:db8::7")
	})
	r.step(LinkUp{localAddr6.WithZone("eth0")})
	r.router.Step(r.now, Startup{})
	r.tickAtWake()
	r.step(r.advert(localAddr6.WithZone("eth1"), 100), AdvertRejected{localAddr6, &Reject{ReasonOwnSource, 7, 0, 0}})
	r.step(r.advert(highAddr6.WithZone("eth0"), 100), toBackup()...)
}

// Line 770: the advert is discarded, and the router replies at once so that bridges relearn its
// location. The Adver_Timer keeps running.
func TestActive_6_4_3_L775_LosingAdvertIsAnswered(t *testing.T) {
	for name, edit := range map[string]func(*RouterConfig){"v3": func(*RouterConfig) {},
		"v2, as keepalived does": asV2} {
		t.Run(name, func(t *testing.T) {
			r := active(t, edit)
			r.after(300*ms).step(r.advert(highAddr, 99), SendAdvert{100}, Announce{})
			r.wantWakeIn(700 * ms)
			r.tickAtWake(SendAdvert{100})
		})
	}
}

// The VIPs are announced again once the losing router stops advertising, because that router
// announced them too.
func TestActive_AnnouncesAgainAfterLosingAdvertsStop(t *testing.T) {
	r := active(t)
	r.after(300*ms).step(r.advert(lowAddr, 99), SendAdvert{100}, Announce{})
	r.after(500*ms).step(r.advert(lowAddr, 99), SendAdvert{100}) // a reply, but no second announcement
	r.after(200*ms).step(Tick{}, SendAdvert{100})
	r.after(sec).step(Tick{}, SendAdvert{100})
	r.wantWakeIn(300 * ms) // 1.5 s after the last losing advert
	r.tickAtWake(Announce{})
	r.wantWakeIn(700 * ms)
	r.tickAtWake(SendAdvert{100})
	r.step(r.advert(lowAddr, 99), SendAdvert{100}, Announce{}) // a new conflict starts
}

// A flood of losing adverts neither causes a flood of replies nor suppresses the regular adverts.
func TestActive_FloodOfLosingAdverts(t *testing.T) {
	for name, p := range map[string]Priority{"losing": 99, "releases": PriorityRelease} {
		t.Run(name, func(t *testing.T) {
			r := active(t)
			sent := 0
			announced := 0
			var gap, last time.Duration
			const every = 100 * time.Microsecond // 10,000 a second
			for at := time.Duration(0); at < 10*sec; at += every {
				effects := r.router.Step(r.now, r.advert(lowAddr, p))
				if due, _ := r.router.NextTick(); due <= r.now {
					effects = append(effects, r.router.Step(r.now, Tick{})...)
				}
				for _, e := range effects {
					switch e.(type) {
					case SendAdvert:
						gap = max(gap, at-last)
						last = at
						sent++
					case Announce:
						announced++
					}
				}
				r.after(every)
			}
			r.wantState(Active)
			if sent < 10 || sent > 120 || gap > sec || announced > 1 {
				t.Errorf("in ten intervals: %d adverts, longest gap %v, %d announcements; want 10 to 120, at most 1s, at most 1",
					sent, gap, announced)
			}
		})
	}
}

func TestActive_RefusedAdvertsAreNotAnswered(t *testing.T) {
	r := active(t)
	ev := r.advert(highAddr, 200)
	ev.Advert.Version = V2
	r.after(300*ms).step(ev, AdvertRejected{highAddr, &Reject{ReasonVersionMismatch, 7, 2, 3}})
	r.step(r.advert(localAddr, 255), AdvertRejected{localAddr, &Reject{ReasonOwnSource, 7, 0, 0}})
	r.wantWakeIn(700 * ms)
	r.wantState(Active)
}

// Erratum 8298: two address owners are reported as a misconfiguration, and resolve the conflict
// like other routers.
func TestActive_TwoOwners(t *testing.T) {
	for _, c := range []struct {
		from netip.Addr
		want []Effect
	}{
		{lowAddr, []Effect{OwnerConflict{lowAddr}, SendAdvert{255}, Announce{}}},
		{highAddr, []Effect{OwnerConflict{highAddr}, Unbind{}, StateChanged{Active, Backup, CauseOutranked}}},
	} {
		r := newRig(t, asOwner)
		r.step(LinkUp{localAddr})
		r.router.Step(r.now, Startup{})
		r.step(r.advert(c.from, PriorityOwner), c.want...)
	}
}

func TestActive_LinkDown(t *testing.T) {
	r := active(t)
	r.step(LinkDown{}, Unbind{}, StateChanged{Active, Initialize, CauseLinkDown}) // no advert, since the link is down
	r.wantNoTimer()
	r.after(sec).step(LinkUp{localAddr}, StateChanged{Initialize, Backup, CauseLinkUp})
	r.wantWakeIn(down100)
}

func TestActive_LinkDownAndShutdown(t *testing.T) {
	r := active(t)
	r.step(LinkUp{localAddr6}, Unbind{}, StateChanged{Active, Initialize, CauseLinkDown}) // wrong family, so there is no source
	r.step(Shutdown{})
	r.step(LinkUp{localAddr})
	r.wantState(Initialize)
}

// A new source address is used for tie-breaking as soon as it changes.
func TestActive_SourceChanges(t *testing.T) {
	r := active(t)
	r.step(LinkUp{netip.MustParseAddr("192.0.2.200")})
	r.step(r.advert(highAddr, 100), SendAdvert{100}, Announce{})
	r.step(LinkUp{lowAddr})
	r.after(sec).step(r.advert(highAddr, 100), toBackup()...)
}

// AdvertReceived.Self breaks a tie instead of the source from LinkUp.
func TestActive_TieByUnicastSource(t *testing.T) {
	v6 := func(c *RouterConfig) {
		c.Virtual.Family = IPv6
		c.Virtual.Addresses = addrs("fe80::7", "2001:db8::7")
	}
	remote := netip.MustParseAddr("2001:db8::104")
	for self, want := range map[string]State{"": Active, "2001:db8::3": Backup, "2001:db8::200": Active, "::": Backup} {
		r := newRig(t, v6)
		r.step(LinkUp{localAddr6}) // link-local, so higher than any global address
		r.router.Step(r.now, Startup{})
		r.tickAtWake()
		ev := r.advert(remote, 100)
		if self != "" {
			ev.Self = netip.MustParseAddr(self)
		}
		r.router.Step(r.now, ev)
		if got := r.router.State(); got != want {
			t.Errorf("State() after a tie with %v and Self = %q is %v, want %v", remote, self, got, want)
		}
	}
	r := active(t)
	ev := r.advert(highAddr, 255)
	ev.Self = highAddr
	r.step(ev, AdvertRejected{highAddr, &Reject{ReasonOwnSource, 7, 0, 0}})
}

func TestActive_SetPriority(t *testing.T) {
	r := active(t)
	r.after(sec / 2).step(SetPriority{90})
	r.after(sec/2).step(Tick{}, SendAdvert{90})
	r.step(r.advert(lowAddr, 91), toBackup()...)
	r.step(SetPriority{100})
	r.after(sec).step(r.advert(lowAddr, 91)) // below the local priority again, so discarded
	r.wantWakeIn(down100 - sec)
}

// RFC 9568, section 8.4.2: both versions are accepted, and the version 2 copy of a version 3 advert
// is ignored.
func TestBothVersions(t *testing.T) {
	both := func(c *RouterConfig) {
		c.Virtual.AlsoV2 = true
		c.Virtual.Interval = 50
	}
	v2 := func(r *rig, from netip.Addr, p Priority) AdvertReceived {
		return AdvertReceived{From: from, Advert: r.router.cfg.Virtual.Advert(V2, p)}
	}
	r := backup(t, both)
	r.step(v2(r, highAddr, 200)) // version 2 only: three 1 s intervals plus the skew
	r.wantWakeIn(down100)
	r.after(sec).step(v2(r, highAddr, 200)) // not a copy of a version 3 advert
	r.wantWakeIn(down100)
	r.after(3 * sec).step(r.advert(highAddr, 200)) // the same router now sends version 3
	r.wantWakeIn(down100 / 2)
	r.after(sec - 1).step(v2(r, highAddr, 200)) // ignored as a copy for two intervals
	r.wantWakeIn(down100/2 - sec + 1)
	r.after(1).step(v2(r, highAddr, 200)) // its version 3 adverts have stopped
	r.wantWakeIn(down100)
	r.step(r.advert(highAddr, 200))
	r.step(v2(r, lowAddr, 200)) // another router
	r.wantWakeIn(down100)
}

func TestNewRouterRefuses(t *testing.T) {
	for want, edit := range map[string]func(*RouterConfig){
		"vrid is 0":            func(c *RouterConfig) { c.Virtual.VRID = 0 },
		"priority is 0":        func(c *RouterConfig) { c.Priority = 0 },
		"preempt delay is -1s": func(c *RouterConfig) { c.PreemptDelay = -sec },
	} {
		if r, err := NewRouter(config(edit)); err == nil || r != nil || !strings.Contains(err.Error(), want) {
			t.Errorf("NewRouter(invalid config) error = %v, want no Router and an error containing %q", err, want)
		}
	}
}

func TestNames(t *testing.T) {
	seen := map[string]bool{}
	for c := Cause(1); c < causeEnd; c++ {
		if name := c.String(); name == "" || strings.HasPrefix(name, "cause(") || seen[name] {
			t.Errorf("Cause(%d).String() = %q, want a unique, defined name", c, name)
		}
		seen[c.String()] = true
	}
	for got, want := range map[string]string{
		Cause(0).String():                  "cause(0)",
		causeEnd.String():                  "cause(8)",
		Initialize.String():                "Initialize",
		Backup.String():                    "Backup",
		Active.String():                    "Active",
		State(0).String():                  "state(0)",
		V2.String():                        "2",
		V3.String():                        "3",
		Version(7).String():                "version(7)",
		ChecksumPlain.String():             "plain",
		ChecksumPseudoHeader.String():      "pseudo-header",
		ChecksumGroupPseudoHeader.String(): "group-pseudo-header",
		Checksum(0).String():               "checksum(0)",
	} {
		if got != want {
			t.Errorf("String() = %q, want %q", got, want)
		}
	}
}
