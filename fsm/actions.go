package fsm

// A SideEffect is a side effect, other than serving VIPs, that a cluster configuration causes on
// every node. It runs with the daemon's privileges unless it names a user.
type SideEffect struct {
	Path string // configuration key, such as checks.page.http or vips.web.hooks.active
	// Does describes the action. It is a CommandCheck (run a program), an HTTPCheck or ProbeTarget
	// (contact a service), a FileCheck (read a file), a ProcessOrUnit (look up a process or unit),
	// or a Route, Rule or PermanentAddress (install it on the host). Callers must reject types that
	// they do not recognise.
	Does any
}

// A ProbeTarget is the host, with or without a port, that a TCP or ICMP health check probes.
type ProbeTarget string

// A ProcessOrUnit is the name of a process or systemd unit that a health check looks up on the
// host.
type ProcessOrUnit string

// A PermanentAddress is a VIP with AddressSpec.Permanent. Unlike other VIPs, it can become the
// source address of the host's own traffic, and it outlives the daemon.
type PermanentAddress string

// Actions returns every side effect of the configuration: the programs that nodes run, the files
// that they read, the services that they contact, and the routes, rules and permanent addresses
// that they install.
func (d Document) Actions() (out []SideEffect) {
	for _, c := range d.Checks {
		for _, k := range c.kinds() {
			out = append(out, SideEffect{"checks." + c.Name + "." + k.key, k.action})
		}
	}
	hooks := func(path string, h Hooks) {
		h.forEach(func(key string, argv []string) {
			out = append(out, SideEffect{path + "hooks." + key, CommandCheck{Argv: argv}})
		})
	}
	hooks("", d.Hooks)
	for _, g := range d.Groups {
		hooks("vips."+g.Name+".", g.Hooks)
		for _, r := range g.Routes {
			out = append(out, SideEffect{"vips." + g.Name + ".routes", r})
		}
		for _, r := range g.Rules {
			out = append(out, SideEffect{"vips." + g.Name + ".rules", r})
		}
		for _, p := range g.Addresses {
			if g.Specs[p.Addr()].Permanent {
				out = append(out, SideEffect{"vips." + g.Name + ".addresses", PermanentAddress(p.String())})
			}
		}
	}
	return out
}

// A checkKind is one type of probe, such as http or tcp, that is set in a health check.
type checkKind struct {
	key      string
	action   any
	validate func(section)
}

// kinds returns the probes that are set in the health check. A valid check has exactly one.
func (c Check) kinds() (out []checkKind) {
	add := func(key string, set bool, action any, validate func(section)) {
		if set {
			out = append(out, checkKind{key, action, validate})
		}
	}
	if c.HTTP != nil {
		add("http", true, *c.HTTP, c.HTTP.validate)
	}
	add("tcp", c.TCP != "", ProbeTarget(c.TCP), func(s section) { s.checkHostPort(c.TCP) })
	add("icmp", c.ICMP != "", ProbeTarget(c.ICMP), func(s section) { s.checkWord("", c.ICMP) })
	if c.Command != nil {
		add("command", true, *c.Command, c.Command.validate)
	}
	// Process names may contain spaces.
	add("process", c.Process != "", ProcessOrUnit(c.Process), func(s section) {
		s.checkText("", c.Process, "\r\n\x00")
	})
	if c.File != nil {
		add("file", true, *c.File, c.File.validate)
	}
	add("systemd", c.Systemd != "", ProcessOrUnit(c.Systemd), func(s section) { s.checkWord("", c.Systemd) })
	return out
}
