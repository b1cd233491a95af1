package lab

import "fmt"

// StartVM starts the process of a virtual machine in the bridge's namespace, where a tap interface
// with the given name is attached to the bridge. The interface outlives the VM and is reused by the
// next VM of that name.
func (l *Lab) StartVM(name string, c Command) (*Process, error) {
	if !hostNamePattern.MatchString(name) {
		return nil, fmt.Errorf("machine name %q: want a lower-case letter, then at most 12 lower-case letters or digits",
			name)
	}
	sw := l.bridge.name
	if run("ip", "-n", sw, "link", "show", "dev", name) != nil {
		if err := run("ip", "-n", sw, "tuntap", "add", "dev", name, "mode", "tap"); err != nil {
			return nil, fmt.Errorf("make a port for machine %s: %w", name, err)
		}
	}
	if err := run("ip", "-n", sw, "link", "set", "dev", name, "master", "br0", "up"); err != nil {
		return nil, fmt.Errorf("plug in machine %s: %w", name, err)
	}
	c.Name = name + "-" + c.Name
	return l.start(l.bridge, c)
}
