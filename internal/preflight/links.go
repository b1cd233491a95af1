package preflight

import (
	"crypto/fips140"
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/guard"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/vmac"
)

// Load reads the daemon's configuration file and validates it against this host. If only the
// validation fails, it returns the configuration along with the error. The error has no secrets,
// because the daemon logs it, shows it in the status, and sends it to the other nodes.
func Load(file string) (*config.Config, error) {
	cfg, err := loadAndValidate(file)
	return cfg, config.WithoutSecrets(err)
}

func loadAndValidate(file string) (*config.Config, error) {
	cfg, err := config.LoadAllowingUnknownAddress(file)
	if err != nil {
		return nil, err
	}
	if err := checkFIPSMode(cfg); err != nil {
		return cfg, err
	}
	links, err := Links(fsm.Document{})
	if err != nil {
		return nil, err
	}
	return cfg, validateWith(cfg, links, selectStartupCheck(file, cfg))
}

// checkFIPSMode returns an error if Go's cryptography refuses an algorithm that the cluster needs.
func checkFIPSMode(cfg *config.Config) error {
	if !fips140.Enforced() || cfg.Election != config.ElectRaft {
		return nil
	}
	return config.Errors{{
		File: cfg.Path(),
		Text: "quorate cannot run with GODEBUG=fips140=only, which forbids the way in which gossip uses AES-GCM",
		Hint: "set GODEBUG=fips140=on instead",
	}}
}

// selectStartupCheck returns the validation that the host must pass for the daemon to start. The
// choice depends on whether this host has been a member before.
func selectStartupCheck(file string, cfg *config.Config) func(*config.Config, []config.Link) error {
	// If a blocklist was saved on disk, this host has been a cluster member before. An error in
	// loading it is reported later, when the daemon sets up the fence.
	if blocklist, _ := guard.Load(file, cfg); !blocklist.IsEmpty() {
		return config.CheckMember
	}
	if entries, err := os.ReadDir(cfg.DataDir); len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		return config.CheckFirstStart
	}
	return config.CheckNode
}

// ValidateForHost returns an error if the daemon cannot run on a host with the given interfaces. A
// group that cannot be served there only adds a warning to cfg, because the daemon still serves the
// other groups.
func ValidateForHost(cfg *config.Config, links []config.Link) error {
	return validateWith(cfg, links, config.CheckNode)
}

func validateWith(cfg *config.Config, links []config.Link, check func(*config.Config, []config.Link) error) error {
	for _, e := range config.CheckGroups(cfg, links) {
		cfg.Warnings = append(cfg.Warnings, e.Error()+" (the daemon skips this and serves the other groups)")
	}
	return check(cfg, links)
}

// Links returns this host's network interfaces with their addresses, in kernel order, for use with
// config.CheckHost. The result also includes the host's own routes and rules that could conflict
// with those in doc.
func Links(doc fsm.Document) ([]config.Link, error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}
	return links, addHostRoutesAndRules(links, doc)
}

// listLinks is like Links, without routes and rules.
func listLinks() ([]config.Link, error) {
	links, err := rtnetlink.Dump("this host's interfaces", netlink.LinkList)
	if err != nil {
		return nil, err
	}
	addrs, err := listAddresses()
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
			// A running daemon created this interface for a group, so it is not one of the host's
			// networks.
			continue
		}
		link := config.Link{Name: a.Name, AltNames: a.AltNames, Loopback: a.Flags&net.FlagLoopback != 0}
		parent := "?"
		if name := names[a.ParentIndex]; name != "" && a.NetNsID < 0 {
			parent = name
		}
		switch l.Type() {
		case "macvlan", "macvtap":
			link.MacvlanParent = parent
		case "ipvlan":
			link.IPVLANParent = parent
		}
		link.MAC = a.HardwareAddr.String()
		link.AnswersARP = link.Loopback && kernel.RepliesToLoopbackARP()
		link.Addresses = addrs[a.Index]
		out = append(out, link)
	}
	return out, nil
}

// listAddresses returns this host's addresses by interface index.
func listAddresses() (map[int][]config.LinkAddress, error) {
	var all []rtnetlink.Address
	err := rtnetlink.With(func(c *rtnetlink.Conn) (err error) {
		all, err = c.ListAddresses(0)
		return err
	})
	if err != nil {
		return nil, err
	}
	permanentVIPs, err := kernel.PermanentVIPs()
	if err != nil {
		return nil, err
	}
	byLink := map[int][]config.LinkAddress{}
	for _, a := range all {
		isStatic := a.Permanent && !slices.Contains(permanentVIPs[a.Index], a.Prefix.Addr())
		byLink[a.Index] = append(byLink[a.Index], config.LinkAddress{Prefix: a.Prefix, Permanent: isStatic})
	}
	return byLink, nil
}
