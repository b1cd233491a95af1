package oracle

import (
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

const (
	pollInterval = 250 * time.Millisecond
	// replyWindow is the period whose replies show which server serves a client.
	replyWindow = 10 * clientPeriod
	// settleTime exceeds the longest time for which keepalived shows no sign of a pending change: two
	// runs of a script, and then the 3.6 s after which a backup takes over.
	settleTime = 7 * time.Second
	// patience is how long a site may take to reach an expected state.
	patience = 45 * time.Second
)

// A state is what can be observed of a site from outside its daemons.
type state struct {
	// By VIP, the servers that reply to the client, and those that have the address.
	Serving, Holding map[string][]string
	Routing          []string              // the servers that have a route to 192.0.2.0/24
	Scripts          map[string]scriptRuns // since the last step, by server and leading arguments
}

// A scriptRuns lists the states, such as MASTER, for which a notify script has run.
type scriptRuns []string

func (s *site) observe() state {
	s.t.Helper()
	st := state{Serving: map[string][]string{}, Holding: map[string][]string{}, Scripts: map[string]scriptRuns{}}
	now := lab.Now()
	for _, c := range s.clients {
		st.Serving[c.Target().String()] = lab.Owners(c.TraceBetween(now.Add(-replyWindow), now).Replies, 0, now)
	}
	for _, srv := range s.servers {
		for _, vip := range srv.heldVIPs() {
			st.Holding[vip] = append(st.Holding[vip], srv.Name)
		}
		if _, err := srv.Netlink().RouteGet(net.IPv4(192, 0, 2, 1)); err == nil {
			st.Routing = append(st.Routing, srv.Name)
		}
		log, _ := os.ReadFile(srv.notifyLog) // missing if no script has run
		for line := range strings.Lines(string(log)) {
			args := strings.Fields(line)
			script := srv.Name + " " + args[0] + " " + args[1]
			st.Scripts[script] = append(st.Scripts[script], args[2])
		}
	}
	return st
}

func (s *server) heldVIPs() (held []string) {
	s.t.Helper()
	list := func() ([]netlink.Addr, error) { return s.Netlink().AddrList(nil, netlink.FAMILY_ALL) }
	for _, a := range must.Get(rtnetlink.Dump("addresses", list))(s.t) {
		if addr := rtnetlink.PrefixOf(a.IPNet).Addr(); slices.Contains(s.vips, addr) {
			held = append(held, addr.String())
		}
	}
	return held
}

// forgetScripts empties state.Scripts.
func (s *site) forgetScripts() {
	s.t.Helper()
	for _, srv := range s.servers {
		must.Do(s.t, os.RemoveAll(srv.notifyLog))
	}
}

// settle returns the state once it has not changed for settleTime.
func (s *site) settle() (st state) {
	s.t.Helper()
	changedAt := time.Now()
	eventually.True(s.t, "the site settles", 0, func() bool {
		time.Sleep(pollInterval)
		if next := s.observe(); !reflect.DeepEqual(next, st) {
			st = next
			changedAt = time.Now()
		}
		return time.Since(changedAt) >= settleTime
	})
	return st
}

// await waits until problem has returned "" for the duration stable. Once patience has run out, it returns
// the next result that is not empty.
func (s *site) await(stable time.Duration, problem func(state) string) string {
	s.t.Helper()
	start := time.Now()
	for goodSince := start; ; time.Sleep(pollInterval) {
		text := problem(s.observe())
		switch {
		case text == "" && time.Since(goodSince) >= stable:
			return ""
		case text != "" && time.Since(start) > patience:
			return text
		case text != "":
			goodSince = time.Now()
		}
	}
}

// onlyOn returns a function for await that accepts one server as the only owner of all VIPs.
func onlyOn(owner *server) func(state) string {
	return func(st state) string {
		want := []string{owner.Name}
		for vip, serving := range st.Serving {
			if !slices.Equal(serving, want) || !slices.Equal(st.Holding[vip], want) {
				return fmt.Sprintf("%v hold %s and %v serve its client, want only %s", st.Holding[vip], vip, serving,
					owner.Name)
			}
		}
		return ""
	}
}
