package fsm

// An Action is something that a document makes every node do besides serving addresses. It is done with the daemon's rights,
// unless it names a user.
type Action struct {
	Path string // the key that says so, such as checks.page.http or vips.web.hooks.active
	// Does is a CommandCheck for a program that is run, an HTTPCheck or a Target for a service that is asked, a FileCheck for a
	// file that is read, a Local for something that is looked for on the host, or a Route or a Rule that the host gets. Code that
	// does not know the type must refuse it.
	Does any
}

// A Target is a host that is asked whether it answers, with a port or without one.
type Target string

// A Local is a program or a unit on the host itself.
type Local string

// Actions returns all programs that the document makes the nodes run, files that it makes them read, services that it makes them
// ask, and routes and rules that it gives them.
func (d Document) Actions() (out []Action) {
	for _, c := range d.Checks {
		for _, k := range c.kinds() {
			out = append(out, Action{"checks." + c.Name + "." + k.key, k.action})
		}
	}
	hooks := func(path string, h Hooks) {
		h.forEach(func(key string, argv []string) {
			out = append(out, Action{path + "hooks." + key, CommandCheck{Argv: argv}})
		})
	}
	hooks("", d.Hooks)
	for _, g := range d.Groups {
		hooks("vips."+g.Name+".", g.Hooks)
		for _, r := range g.Routes {
			out = append(out, Action{"vips." + g.Name + ".routes", r})
		}
		for _, r := range g.Rules {
			out = append(out, Action{"vips." + g.Name + ".rules", r})
		}
	}
	return out
}

// A kind is one of the things that a check can test.
type checkKind struct {
	key      string
	action   any
	validate func(section)
}

// kinds returns what the check tests. That is one thing if the check is right.
func (c Check) kinds() (out []checkKind) {
	add := func(key string, set bool, action any, validate func(section)) {
		if set {
			out = append(out, checkKind{key, action, validate})
		}
	}
	if c.HTTP != nil {
		add("http", true, *c.HTTP, c.HTTP.validate)
	}
	add("tcp", c.TCP != "", Target(c.TCP), func(s section) { s.checkHostPort(c.TCP) })
	add("icmp", c.ICMP != "", Target(c.ICMP), func(s section) { s.checkWord("", c.ICMP) })
	if c.Command != nil {
		add("command", true, *c.Command, c.Command.validate)
	}
	add("process", c.Process != "", Local(c.Process), func(s section) { s.checkText("", c.Process, "\r\n\x00") }) // it may have spaces
	if c.File != nil {
		add("file", true, *c.File, c.File.validate)
	}
	add("systemd", c.Systemd != "", Local(c.Systemd), func(s section) { s.checkWord("", c.Systemd) })
	return out
}
