package fsm

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

func check(name string) Check {
	return Check{Name: name, TCP: "127.0.0.1:80", Interval: time.Second, Timeout: time.Second, Rise: 2, Fall: 3}
}

// fullDocument returns a configuration that uses every feature, with values at their limits.
func fullDocument() Document {
	one := web
	two := db
	three := group("mail", "10.0.0.202/24")
	one.Placement = PlacementPriority
	two.Placement = PlacementPriority
	one.Priority = map[string]uint8{"n1": 254, "n2": 0}
	one.Preempt = Preempt{Yes: true, Delay: time.Hour}
	two.Preempt = one.Preempt
	one.Together = []string{"db"}
	three.Apart = []string{"web", "db"}
	one.Checks = []string{"http", "tcp"}
	one.TrackInterfaces = []TrackedInterface{{"eth1", -254}, {"a-device-of-15b", 254}}
	one.WhenAllFail = AllFailRelease
	one.OnQuorumLoss = QuorumLossHold
	one.Hooks = Hooks{Active: []string{"/usr/local/bin/up", "now"}, Timeout: time.Hour}
	three.Placement = PlacementSpread
	three.Weight = 1000
	d := doc(one, two, three)
	d.Hooks = Hooks{Fault: []string{"logger"}, Timeout: 10 * time.Millisecond}
	for name := range strings.FieldsSeq("http tcp tcp6 icmp command process file systemd") {
		c := check(name)
		c.TCP = ""
		switch name {
		case "http":
			c.HTTP = &HTTPCheck{
				URL:       "https://127.0.0.1/healthz",
				Host:      "www",
				StatusMin: 100,
				StatusMax: 599,
				Match:     "ok",
				CA:        "/etc/ca.pem",
			}
		case "tcp":
			c.TCP = "localhost:65535"
		case "tcp6":
			c.TCP = "[::1]:1"
		case "icmp":
			c.ICMP = "10.0.0.1"
		case "command":
			c.Command = &CommandCheck{Argv: []string{"/bin/true"}, User: "nobody"}
		case "process":
			c.Process = "Web Content"
		case "file":
			c.File = &FileCheck{Path: "/run/ok", Match: "^1$"}
		case "systemd":
			c.Systemd = "nginx.service"
		}
		d.Checks = append(d.Checks, c)
	}
	d.Checks[0].Interval = 100 * time.Millisecond
	d.Checks[0].Timeout = 10 * time.Millisecond
	d.Checks[0].Rise = 1
	d.Checks[0].Weight = -254
	d.Checks[1].Interval = time.Hour
	d.Checks[1].Timeout = 10 * time.Minute
	d.Checks[1].Fall = 100
	d.Checks[1].Weight = 254
	return d
}

func TestFullDocument(t *testing.T) {
	must.Do(t, fullDocument().Check())
}

func TestValidateGroups(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(web, db, mail *Group)
		want   string
	}{
		"placement": {func(g, _, _ *Group) { g.Placement = 4 }, "vips.web.placement: is not a valid value"},
		"when all fail": {func(g, _, _ *Group) { g.WhenAllFail = 3 },
			"vips.web.when_all_fail: is not a valid value"},
		"quorum loss": {func(g, _, _ *Group) { g.OnQuorumLoss = 3 },
			"vips.web.on_quorum_loss: is not a valid value"},
		"weight too low":  {func(g, _, _ *Group) { g.Weight = -1 }, "vips.web.weight: must be 0 to 1000"},
		"weight too high": {func(g, _, _ *Group) { g.Weight = 1001 }, "vips.web.weight: must be 0 to 1000"},
		"delay too long": {func(g, _, _ *Group) { g.Preempt.Delay = time.Hour + 1 },
			"vips.web.preempt: must be 0s to 1h0m0s"},
		"negative delay": {func(g, _, _ *Group) { g.Preempt.Delay = -1 },
			"vips.web.preempt: must be 0s to 1h0m0s"},
		"delay without preempt": {func(g, _, _ *Group) { g.Preempt.Yes = false },
			"vips.web.preempt: has a delay although preemption is disabled"},
		"priority too high": {func(g, _, _ *Group) { g.Priority = map[string]uint8{"n1": 255} },
			"vips.web.priority.n1: must map a node name to a priority from 0 to 254"},
		"priority without node name": {func(g, _, _ *Group) { g.Priority = map[string]uint8{"": 1} },
			"vips.web.priority: must map a node name to a priority from 0 to 254"},
		"unknown check": {func(g, _, _ *Group) { g.Checks = []string{"nosuch"} },
			"vips.web.checks[0]: no health check with this name is defined"},
		"check twice": {func(g, _, _ *Group) { g.Checks = []string{"tcp", "tcp"} },
			"vips.web.checks[1]: health check is listed twice, first at vips.web.checks[0]"},
		"interface without name": {func(g, _, _ *Group) { g.TrackInterfaces = []TrackedInterface{{}} },
			"vips.web.track_interfaces[0].name: must be an interface name of 1 to 15 bytes without spaces or /"},
		"interface name too long": {func(g, _, _ *Group) {
			g.TrackInterfaces = []TrackedInterface{{Interface: "sixteen-bytes-16"}}
		},
			"vips.web.track_interfaces[0].name: must be an interface name of 1 to 15 bytes without spaces or /"},
		"interface with slash": {func(g, _, _ *Group) { g.TrackInterfaces = []TrackedInterface{{Interface: "a/b"}} },
			"vips.web.track_interfaces[0].name: must be an interface name of 1 to 15 bytes without spaces or /"},
		"duplicate interface": {func(g, _, _ *Group) {
			g.TrackInterfaces = []TrackedInterface{{"eth1", 0}, {"eth1", 1}}
		},
			"vips.web.track_interfaces[1].name: duplicate interface, first at"},
		"interface weight too high": {func(g, _, _ *Group) { g.TrackInterfaces = []TrackedInterface{{"eth1", 255}} },
			"vips.web.track_interfaces[0].weight: must be -254 to 254"},
		"hook without program": {func(g, _, _ *Group) { g.Hooks.Backup = []string{""} },
			"vips.web.hooks.backup: must be a program and its arguments, at most"},
		"hook with too many arguments": {func(g, _, _ *Group) { g.Hooks.Fault = make([]string, 257) },
			"vips.web.hooks.fault: must be a program and its arguments, at most"},
		"hook with zero byte": {func(g, _, _ *Group) { g.Hooks.Active = []string{"up", "a\x00"} },
			`vips.web.hooks.active[1]: must not contain any of "\x00"`},
		"hook argument too long": {func(g, _, _ *Group) { g.Hooks.Active = []string{strings.Repeat("x", 4097)} },
			"vips.web.hooks.active[0]: must be at most 4096 bytes long"},
		"hook without timeout": {func(g, _, _ *Group) { g.Hooks.Timeout = 0 },
			"vips.web.hooks.timeout: must be 10ms to 1h0m0s"},
		"hook timeout too long": {func(g, _, _ *Group) { g.Hooks.Timeout = time.Hour + 1 },
			"vips.web.hooks.timeout: must be 10ms to 1h0m0s"},
		"apart from unknown": {func(_, _, g *Group) { g.Apart = []string{"nosuch"} },
			"vips.mail.apart[0]: no group with this name is defined"},
		"apart from itself": {func(_, _, g *Group) { g.Apart = []string{"mail"} },
			"vips.mail.apart[0]: a group cannot be apart from itself"},
		"apart twice": {func(_, _, g *Group) { g.Apart = []string{"db", "db"} },
			"vips.mail.apart[1]: group is listed twice, first at vips.mail.apart[0]"},
		"apart from many": {func(_, _, g *Group) { g.Apart = make([]string, 101) },
			"vips.mail.apart: must list at most 100 groups"},
		"together with unknown": {func(_, _, g *Group) { g.Together = []string{"nosuch"} },
			"vips.mail.together[0]: no group with this name is defined"},
		"together with itself": {func(g, _, _ *Group) { g.Together = []string{"web"} },
			"vips.web.together[0]: a group cannot list itself in together"},
		"apart and together": {func(_, g, _ *Group) { g.Apart = []string{"web"} },
			"vips.db.apart[0]: must also be together with db, directly or through other groups"},
		"apart and transitively together": {func(_, g, h *Group) {
			g.Together = []string{"mail"}
			h.Apart = []string{"web"}
			h.Placement = g.Placement
			h.Preempt = g.Preempt
		}, "vips.mail.apart[0]: must also be together with mail, directly or through other groups"},
		"together with different placement": {func(_, g, _ *Group) { g.Placement = PlacementLeader },
			"vips.db.placement: must match group web (priority), because the two groups move together"},
		"together with different preempt": {func(_, g, _ *Group) { g.Preempt.Delay = 0 },
			"vips.db.preempt: must match group web (1h0m0s), because the two groups move together"},
	} {
		d := fullDocument()
		tt.change(&d.Groups[0], &d.Groups[1], &d.Groups[2])
		if err := d.Check(); !errors.Is(err, ErrBadDocument) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: Check() = %v, want ErrBadDocument that contains %q", name, err, tt.want)
		}
	}
}

func TestValidateHealthChecks(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*Check)
		want   string
	}{
		"no type": {func(c *Check) { c.TCP = "" }, "checks.c: has no health check type"},
		"several types": {func(c *Check) {
			c.ICMP = "a"
			c.Systemd = "b"
		}, "checks.c.icmp: cannot be combined with tcp: a health check has exactly one type"},
		"no name": {func(c *Check) { c.Name = "" }, "checks: must have a unique name of 1 to 63 bytes"},
		"long name": {func(c *Check) { c.Name = strings.Repeat("x", 64) },
			"checks.xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"},
		"interval too short": {func(c *Check) { c.Interval = 99 * time.Millisecond },
			"checks.c.interval: must be 100ms to 1h0m0s"},
		"interval too long": {func(c *Check) { c.Interval = 61 * time.Minute },
			"checks.c.interval: must be 100ms to 1h0m0s"},
		"timeout too short": {func(c *Check) { c.Timeout = 9 * time.Millisecond },
			"checks.c.timeout: must be 10ms to 10m0s"},
		"timeout too long": {func(c *Check) { c.Timeout = 11 * time.Minute },
			"checks.c.timeout: must be 10ms to 10m0s"},
		"rise":            {func(c *Check) { c.Rise = 0 }, "checks.c.rise: must be 1 to 100"},
		"fall":            {func(c *Check) { c.Fall = 101 }, "checks.c.fall: must be 1 to 100"},
		"weight too high": {func(c *Check) { c.Weight = 255 }, "checks.c.weight: must be -254 to 254"},
		"weight too low":  {func(c *Check) { c.Weight = -255 }, "checks.c.weight: must be -254 to 254"},
		"tcp without port": {func(c *Check) { c.TCP = "localhost" },
			"checks.c.tcp: must be HOST:PORT, with an IPv6 address in brackets"},
		"tcp without host": {func(c *Check) { c.TCP = ":80" },
			"checks.c.tcp: must be HOST:PORT, with an IPv6 address in brackets"},
		"tcp port 0": {func(c *Check) { c.TCP = "a:0" },
			"checks.c.tcp: must be HOST:PORT, with an IPv6 address in brackets"},
		"tcp port name": {func(c *Check) { c.TCP = "a:http" },
			"checks.c.tcp: must be HOST:PORT, with an IPv6 address in brackets"},
		"tcp big port": {func(c *Check) { c.TCP = "a:65536" },
			"checks.c.tcp: must be HOST:PORT, with an IPv6 address in brackets"},
		"tcp bare IPv6": {func(c *Check) { c.TCP = "::1:80" }, "in brackets"},
		"tcp two words": {func(c *Check) { c.TCP = "a b:80" },
			`checks.c.tcp: must not contain any of " \t\r\n\x00"`},
		"icmp two words": {func(c *Check) {
			c.TCP = ""
			c.ICMP = "a b"
		}, `checks.c.icmp: must not contain any of " \t\r\n\x00"`},
		"process two lines": {func(c *Check) {
			c.TCP = ""
			c.Process = "a\nb"
		}, "process: "},
		"systemd two words": {func(c *Check) {
			c.TCP = ""
			c.Systemd = "a b"
		}, "systemd: "},
		"empty command": {func(c *Check) {
			c.TCP = ""
			c.Command = &CommandCheck{}
		}, "checks.c.command.argv: must be a program and its arguments, at most"},
		"command user with space": {func(c *Check) {
			c.TCP = ""
			c.Command = &CommandCheck{Argv: []string{"x"}, User: "a b"}
		}, `checks.c.command.user: must not contain any of " \t\r\n\x00"`},
		"file not absolute": {func(c *Check) {
			c.TCP = ""
			c.File = &FileCheck{Path: "run/ok"}
		}, "checks.c.file.path: must be an absolute path"},
		"file match too long": {func(c *Check) {
			c.TCP = ""
			c.File = &FileCheck{"/x", strings.Repeat("x", 4097)}
		}, "checks.c.file.match: must be at most 4096 bytes long"},
	} {
		d := doc(web)
		d.Checks = []Check{check("c")}
		tt.change(&d.Checks[0])
		if err := d.Check(); !errors.Is(err, ErrBadDocument) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: Check() = %v, want ErrBadDocument that contains %q", name, err, tt.want)
		}
	}
	d := doc(web)
	d.Checks = []Check{check("c"), check("c")}
	if err := d.Check(); err == nil ||
		!strings.Contains(err.Error(), "checks.c: must have a unique name of 1 to 63 bytes") {
		t.Errorf("Check() with a duplicate health check name = %v, want a \"must have a unique name\" error", err)
	}
	d = doc(web)
	d.Hooks = Hooks{Active: []string{"up"}}
	if err := d.Check(); err == nil || !strings.Contains(err.Error(), "hooks.timeout: must be 10ms to 1h0m0s") {
		t.Errorf("Check() with global hooks without a timeout = %v, want an error about hooks.timeout", err)
	}
}

func TestValidateHTTPCheck(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*HTTPCheck)
		want   string
	}{
		"valid":    {func(*HTTPCheck) {}, ""},
		"plain":    {func(h *HTTPCheck) { h.URL = "http://a" }, ""},
		"insecure": {func(h *HTTPCheck) { h.Insecure = true }, ""},
		"other scheme": {func(h *HTTPCheck) { h.URL = "ftp://a" },
			"checks.c.http.url: must start with http:// or https:// and include a host"},
		"no host": {func(h *HTTPCheck) { h.URL = "https://" },
			"checks.c.http.url: must start with http:// or https:// and include a host"},
		"two words": {func(h *HTTPCheck) { h.URL = "https://a b" },
			`checks.c.http.url: must not contain any of " \t\r\n\x00"`},
		"host": {func(h *HTTPCheck) { h.Host = "a b" },
			`checks.c.http.host: must not contain any of " \t\r\n\x00"`},
		"status too low": {func(h *HTTPCheck) { h.StatusMin = 99 },
			"checks.c.http.status: must be 100 to 599, with the lower bound of a range first"},
		"status too high": {func(h *HTTPCheck) { h.StatusMax = 600 },
			"checks.c.http.status: must be 100 to 599, with the lower bound of a range first"},
		"status range reversed": {func(h *HTTPCheck) { h.StatusMax = 199 },
			"checks.c.http.status: must be 100 to 599, with the lower bound of a range first"},
		"match": {func(h *HTTPCheck) { h.Match = strings.Repeat("x", 4097) },
			"checks.c.http.match: must be at most 4096 bytes long"},
		"plain with ca": {func(h *HTTPCheck) {
			h.URL = "http://a"
			h.CA = "/ca"
		}, "checks.c.http.ca: requires an https URL"},
		"plain insecure": {func(h *HTTPCheck) {
			h.URL = "http://a"
			h.Insecure = true
		}, "checks.c.http.insecure: requires an https URL"},
		"ca and insecure": {func(h *HTTPCheck) {
			h.CA = "/ca"
			h.Insecure = true
		}, "checks.c.http.insecure: cannot be combined with ca, which enables certificate verification"},
		"ca not absolute": {func(h *HTTPCheck) { h.CA = "ca" }, "checks.c.http.ca: must be an absolute path"},
	} {
		h := HTTPCheck{URL: "https://127.0.0.1/", StatusMin: 200, StatusMax: 299}
		tt.change(&h)
		c := check("c")
		c.TCP = ""
		c.HTTP = &h
		d := doc(web)
		d.Checks = []Check{c}
		switch err := d.Check(); {
		case tt.want == "" && err != nil:
			t.Errorf("%s: Check() = %v, want nil", name, err)
		case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
			t.Errorf("%s: Check() = %v, want an error that contains %q", name, err, tt.want)
		}
	}
}

func TestCheckNodes(t *testing.T) {
	s := formed(t, web)
	d := fullDocument()
	must.Do(t, s.CheckNodes(d))
	d.Groups[0].Priority = map[string]uint8{"n1": 1, "n9": 2}
	err := s.CheckNodes(d)
	if !errors.Is(err, ErrBadDocument) ||
		!strings.Contains(err.Error(), `unknown node "n9"; the cluster's nodes are n1, n2, w`) {
		t.Fatalf("CheckNodes() with a priority for n9 = %v, want ErrBadDocument that names n9 and lists the cluster's nodes",
			err)
	}

	early := db
	early.Priority = map[string]uint8{"n9": 0}
	if err := formed(t, early).CheckNodes(d); err != nil {
		t.Errorf("CheckNodes() with a priority for n9, which the active configuration names too = %v, want nil", err)
	}
}

func TestHeads(t *testing.T) {
	d := doc(web, db, group("a", "10.0.0.3/24"), group("b", "10.0.0.4/24"), group("c", "10.0.0.5/24"))
	d.Groups[3].Together = []string{"c", "nosuch"}
	d.Groups[4].Together = []string{"db"}
	if got := d.AffinityRoots(); !slices.Equal(got, []int{0, 1, 2, 1, 1}) {
		t.Fatalf("AffinityRoots() = %v, want [0 1 2 1 1]", got)
	}
}
