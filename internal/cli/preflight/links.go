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
	return cfg, validateWith(cfg, links, selectStartupCheck(file, cfg))
}

// checkOf returns the check that the host must pass for the daemon to start. It depends on whether this
// host was a member before.
func selectStartupCheck(file string, cfg *config.Config) func(*config.Config, []config.Link) error {
	if l, _ := guard.Load(file, cfg); !l.IsEmpty() { // an error is reported later, when the fence is opened
		return config.CheckMember
	}
	if entries, err := os.ReadDir(cfg.DataDir); len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		return config.CheckFirstStart
	}
	return config.CheckNode
}

// Fit fails if the daemon cannot run on a host with these devices. If only some groups cannot be served
// there, it adds a warning for each to the configuration, because the daemon serves the others.
func ValidateForHost(cfg *config.Config, links []config.Link) error {
	return validateWith(cfg, links, config.CheckNode)
}

func validateWith(cfg *config.Config, links []config.Link, check func(*config.Config, []config.Link) error) error {
	for _, e := range config.CheckGroups(cfg, links) {
		cfg.Warnings = append(cfg.Warnings, e.Error()+" (the daemon runs without, and serves the rest)")
	}
	return check(cfg, links)
}

// Links returns the network devices of this host with their addresses, in the kernel's order. They are meant for config.CheckHost, and have
// the host's own routes and rules with which those of a document could collide.
func Links(doc fsm.Document) ([]config.Link, error) {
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
			link.MacvlanParent = "?"
			if parent := names[a.ParentIndex]; parent != "" && a.NetNsID < 0 {
				link.MacvlanParent = parent
			}
		}
		link.AnswersARP = link.Loopback && kernel.AnswersForLoopback()
		for _, addr := range addrs {
			if addr.LinkIndex == a.Index {
				link.Addresses = append(link.Addresses, config.LinkAddress{
					Prefix:    rtnetlink.PrefixOf(addr.IPNet),
					Permanent: addr.Flags&unix.IFA_F_PERMANENT != 0 || uint32(addr.ValidLft) == math.MaxUint32,
				})
			}
		}
		out = append(out, link)
	}
	return out, addHostRoutes(out, names, doc)
}
