package preflight

import (
	"errors"
	"io/fs"
	"math"
	"net"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/guard"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/vmac"
)

// Load reads the configuration file of this host's daemon, and checks that it fits this host.
func Load(file string) (*config.Config, error) {
	cfg, err := config.Load(file)
	if err != nil {
		return nil, err
	}
	links, err := Links(fsm.Document{})
	if err != nil {
		return nil, err
	}
	return cfg, fit(cfg, links, checkOf(file, cfg))
}

// checkOf returns the check that the host must pass for the daemon to start. It depends on whether this
// host was a member before.
func checkOf(file string, cfg *config.Config) func(*config.Config, []config.Link) error {
	if l, _ := guard.Known(file, cfg); !l.Empty() { // an error is reported later, when the fence is opened
		return config.CheckMember
	}
	if there, err := os.ReadDir(cfg.DataDir); len(there) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		return config.CheckFirst
	}
	return config.CheckNode
}

// Fit fails if the daemon cannot run on a host with these devices. If only some groups cannot be served
// there, it adds a warning for each to the configuration, because the daemon serves the others.
func Fit(cfg *config.Config, links []config.Link) error { return fit(cfg, links, config.CheckNode) }

func fit(cfg *config.Config, links []config.Link, check func(*config.Config, []config.Link) error) error {
	for _, e := range config.CheckGroups(cfg, links) {
		cfg.Warnings = append(cfg.Warnings, e.Error()+" (the daemon runs without, and serves the rest)")
	}
	return check(cfg, links)
}

// Links returns the network devices of this host with their addresses, in the kernel's order. They are meant for config.CheckHost, and have
// the host's own routes and rules with which those of a document could collide.
func Links(beside fsm.Document) ([]config.Link, error) {
	links, err := rtnetlink.Dump("this host's devices", netlink.LinkList)
	if err != nil {
		return nil, err
	}
	addrs, err := rtnetlink.Dump("this host's addresses",
		func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}
	var out []config.Link
	names := map[int]string{}
	for _, l := range links {
		names[l.Attrs().Index] = l.Attrs().Name
	}
	for _, l := range links {
		a := l.Attrs()
		if l.Type() == "macvlan" && vmac.IsName(a.Name) {
			continue // a running daemon made this device for a group, so it is no network of the host
		}
		link := config.Link{Name: a.Name, AltNames: a.AltNames, Loopback: a.Flags&net.FlagLoopback != 0}
		if l.Type() == "macvlan" || l.Type() == "macvtap" {
			link.Macvlan = "?"
			if below := names[a.ParentIndex]; below != "" && a.NetNsID < 0 {
				link.Macvlan = below
			}
		}
		link.Answered = link.Loopback && kernel.AnswersForLoopback()
		for _, at := range addrs {
			if at.LinkIndex == a.Index {
				link.Addresses = append(link.Addresses, config.LinkAddress{
					Prefix:    rtnetlink.PrefixOf(at.IPNet),
					Permanent: at.Flags&unix.IFA_F_PERMANENT != 0 || uint32(at.ValidLft) == math.MaxUint32,
				})
			}
		}
		out = append(out, link)
	}
	return out, addRoutes(out, names, beside)
}
