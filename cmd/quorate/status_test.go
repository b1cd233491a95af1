package main

import (
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestStatus(t *testing.T) {
	for name, change := range map[string]func(*nodestatus.Status){
		"status": func(*nodestatus.Status) {},
		"status-solo": func(s *nodestatus.Status) {
			s.VIPs = []nodestatus.VIPStatus{}
			s.Members = s.Members[:1]
		},
		"status-forming": func(s *nodestatus.Status) {
			*s = nodestatus.Status{
				Cluster:  "prod",
				Node:     "n1",
				Instance: instance1,
				Fence:    "bpf",
				LeaseMS:  250,
				State:    "pledging",
				VIPs:     []nodestatus.VIPStatus{},
				Members:  []nodestatus.MemberStatus{},
			}
			s.AddProblem("", "10.0.0.3:7950 does not answer: all of peers must be reached once")
		},
		"status-alone": func(s *nodestatus.Status) {
			s.Quorum = false
			s.Leader = ""
			s.Members[1].Alive = false
			s.Members[2].Alive = false
			for i := range s.VIPs {
				v := &s.VIPs[i]
				v.Open = false
				v.LeaseRemainingMS = 0
				if v.Owner == s.Node {
					v.State = "waiting"
					v.VRRP.State = "Backup"
				}
			}
		},
		"status-vrrp": func(s *nodestatus.Status) {
			*s = nodestatus.Status{
				Node:     "n1",
				Election: "vrrp",
				State:    "running",
				Members:  []nodestatus.MemberStatus{},
				VIPs: []nodestatus.VIPStatus{
					{
						Name:      "web",
						Addresses: []string{"10.0.0.200/24"},
						State:     "active",
						Held:      true,
						VRRP:      &nodestatus.VRRPStatus{ID: 51, State: "Active", Priority: 150},
					},
					{
						Name:      "database",
						Addresses: []string{"10.0.0.201/24"},
						State:     "backup",
						VRRP:      &nodestatus.VRRPStatus{ID: 52, State: "Backup", Priority: 100},
					},
					{
						Name:      "mail",
						Addresses: []string{"10.0.0.202/24"},
						State:     "fault",
						Problem:   "no carrier",
						VRRP: &nodestatus.VRRPStatus{
							ID:       53,
							State:    "Backup",
							Priority: 100,
							Routers: []nodestatus.RouterStatus{
								{Link: "eth1", Family: "ipv4", VRID: 53, State: "Initialize", Priority: 100},
							},
						},
					},
				},
			}
		},
		"status-yielded": func(s *nodestatus.Status) {
			for i, state := range []nodestatus.GroupState{"yielded", "backup"} {
				v := &s.VIPs[i]
				v.State = state
				v.Open = false
				v.LeaseRemainingMS = 0
				v.Problem = "router 10.0.0.8 (priority 255) takes precedence"
				v.VRRP = &nodestatus.VRRPStatus{
					ID:       uint8(51 + i),
					State:    "Backup",
					Priority: 254,
					Routers: []nodestatus.RouterStatus{
						{
							Link:      "eth0",
							Family:    "ipv4",
							State:     "Backup",
							Priority:  254,
							Outranked: &nodestatus.RivalStatus{From: "10.0.0.8", Priority: 255},
						},
					},
				}
			}
		},
		"status-claimed": func(s *nodestatus.Status) {
			s.VIPs[0].Claims = []nodestatus.ClaimStatus{
				{Address: "10.0.0.200", MAC: "02:00:00:00:00:09", Count: 7, LastAgoMS: 1200},
				{Address: "2001:db8::200", MAC: "02:00:00:00:00:09", Count: 1, LastAgoMS: 3_600_000},
			}
		},
		"status-shadow": func(s *nodestatus.Status) {
			s.Cluster = "prod-shadow"
			s.Shadow = true
			s.VIPs[0].ActualHolder = "n2 (10.0.0.2, priority 100)"
		},
		"status-problems": func(s *nodestatus.Status) {
			s.Ready = false
			s.Leader = ""
			s.State = "stopping"
			s.AddProblem("", "the clock is being slewed by 83000 ppm, the lease allows ±4000")
			s.VIPs[0] = nodestatus.VIPStatus{
				Name:      "web",
				Addresses: []string{"10.0.0.200/24"},
				Owner:     "n1",
				Epoch:     17,
				State:     "fault",
				Problem:   "10.0.0.200 is on another host already, 02:00:00:00:00:09",
			}
			s.VIPs[1] = nodestatus.VIPStatus{Name: "database", Addresses: []string{"10.0.0.201/24"}, State: "unowned"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeAgent{state: healthyStatus()}
			change(&f.state)
			dir, socket := startDaemon(t, f)
			golden(t, name, dir, "status", "--socket", socket)
			if f.state.Election == nodestatus.ElectionVRRP {
				golden(t, name+"-json", dir, "status", "--json", "--socket", socket)
			}
		})
	}
}

func TestJSON(t *testing.T) {
	dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus()})
	golden(t, "status-json", dir, "status", "--json", "--socket", socket)
	golden(t, "members-json", dir, "members", "--json", "--socket", socket)
}

func TestMembers(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	dir, socket := startDaemon(t, f)
	golden(t, "members", dir, "members", "--socket", socket)
	f.state.Leader = "n1"
	f.state.Members[2] = nodestatus.MemberStatus{
		Name:     "n3",
		Instance: instance3,
		Address:  "10.0.0.3:7950",
		Role:     "member",
		Drained:  true,
	}
	golden(t, "members-lost", dir, "members", "--socket", socket)
	f.state.Members[2].Version = "1.3.2"
	f.state.Members[0].MaxFormatVersion = fsm.Level + 1
	f.state.Members[1].MaxFormatVersion = fsm.Level + 1
	f.state.Members[2].MaxFormatVersion = fsm.Level
	f.state.Members[2].Alive = true
	golden(t, "members-upgrade", dir, "members", "--socket", socket)
	golden(t, "status-upgrade", dir, "status", "--socket", socket)
	f.state = nodestatus.Status{Node: "n1"}
	golden(t, "members-forming", dir, "members", "--socket", socket)
	f.state = nodestatus.Status{Node: "n1", Election: "vrrp"}
	golden(t, "members-vrrp", dir, "members", "--socket", socket)
}

// TestFenceAttached checks that status shows how the fence is attached to interfaces, once the
// daemon reports it.
func TestFenceAttached(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	f.state.FenceAttached = "clsact"
	_, socket := startDaemon(t, f)
	if _, out, _ := quorate(t, "status", "--socket", socket); !strings.Contains(out, "fence bpf (clsact)") {
		t.Errorf("the output of status does not contain \"fence bpf (clsact)\":\n%s", out)
	}
}

// TestStatusWidths checks that no line is wider than the terminal, and that wrapping loses no
// information.
func TestStatusWidths(t *testing.T) {
	for name, change := range map[string]func(*nodestatus.Status){
		"ok": func(*nodestatus.Status) {},
		"lost": func(s *nodestatus.Status) {
			s.Members[2].Alive = false
			s.Members[2].Ready = false
			s.VIPs[1].Open = false
		},
	} {
		f := &fakeAgent{state: healthyStatus()}
		change(&f.state)
		dir, socket := startDaemon(t, f)
		for _, width := range []string{"40", "80", "120"} {
			t.Setenv("COLUMNS", width)
			golden(t, "status-"+name+"-"+width, dir, "status", "--socket", socket)
			golden(t, "status-"+name+"-"+width+"-colour", dir, "status", "--color=always", "--socket", socket)
			_, out, _ := quorate(t, "status", "--socket", socket)
			limit, _ := strconv.Atoi(width)
			for line := range strings.Lines(out) {
				if n := utf8.RuneCountInString(strings.TrimRight(line, "\n")); n > limit {
					t.Errorf("status %s with COLUMNS=%s has a line that is too wide (%d columns): %q",
						name, width, n, line)
				}
			}
			golden(t, "members-"+name+"-"+width, dir, "members", "--socket", socket)
		}
	}
}

// TestColours checks that --color never disables colors, and that output to a pipe has none by
// default.
func TestColours(t *testing.T) {
	_, socket := startDaemon(t, &fakeAgent{state: healthyStatus()})
	for args, want := range map[string]bool{
		"status":                false,
		"status --color=never":  false,
		"status --color=auto":   false,
		"status --color=always": true,
	} {
		_, out, _ := quorate(t, append(strings.Fields(args), "--socket", socket)...)
		if strings.Contains(out, "\x1b[") != want {
			t.Errorf("quorate %s: output has colors = %t, want %t", args, !want, want)
		}
	}
}

// TestNoDaemon checks that the read-only commands suggest a next step when no daemon is running.
func TestNoDaemon(t *testing.T) {
	dir := t.TempDir()
	golden(t, "no-socket", dir, "status", "--socket", dir+"/s")
	golden(t, "no-socket-json", dir, "status", "--json", "--socket", dir+"/s")
	golden(t, "no-config", dir, "members", "--config", dir+"/quorate.yaml")
}

// TestConfigNamesSocket checks that --config finds the daemon through the socket path in the file.
func TestConfigNamesSocket(t *testing.T) {
	dir, _ := startDaemon(t, &fakeAgent{state: healthyStatus()})
	file := configure(t, dir, "")
	if code, stdout, stderr := quorate(t, "members", "--config", file); code != exitOK || stdout == "" {
		t.Errorf("members --config: exit %d, stdout %q, stderr %q; want exit 0 and a list of members",
			code, stdout, stderr)
	}
}
