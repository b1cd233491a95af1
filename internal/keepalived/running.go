package keepalived

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/unitfile"
)

// RunningAddresses returns the VIPs configured in the keepalived processes of this network
// namespace, whether or not keepalived currently holds them. It only reads /proc and the
// configuration files that the processes were started with.
func RunningAddresses() []netip.Addr { return addressesInProc("/proc") }

func addressesInProc(proc string) (out []netip.Addr) {
	forEachProcess(proc, func(root fs.FS, args []string) { out = append(out, addressesFor(root, args)...) })
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out) // keepalived runs as two processes, so each VIP was found twice
}

// A Link is a macvlan or ipvlan interface that keepalived creates, and deletes when it stops.
type Link struct {
	Parent string
	VIPs   []netip.Addr // all VIPs of the instance that the interface belongs to
}

// RunningLinks returns, by name, those of the host's interfaces that the processes of RunningAddresses
// have created.
func RunningLinks(host []config.Link) map[string]Link {
	links := map[string]Link{}
	forEachProcess("/proc", func(root fs.FS, args []string) {
		if slices.ContainsFunc(args, withoutVRRP.MatchString) {
			return
		}
		source, configID := sourceFor(args)
		for _, l := range readAlone(root, source, configID, host...).virtualLinks {
			if l.nameOnHost != "" {
				links[l.nameOnHost] = Link{Parent: l.parent, VIPs: l.owner.addresses()}
			}
		}
	})
	return links
}

// forEachProcess calls fn with the root directory and the command line of each keepalived process in this
// network namespace.
func forEachProcess(proc string, fn func(root fs.FS, args []string)) {
	own, _ := os.Readlink(proc + "/thread-self/ns/net")
	names, _ := filepath.Glob(proc + "/[0-9]*/comm") // fails only for a malformed pattern
	for _, name := range names {
		dir := filepath.Dir(name)
		if comm, err := os.ReadFile(name); err != nil || string(bytes.TrimSpace(comm)) != "keepalived" {
			continue
		}
		// Only root can read the namespace link. For other users, assume the same namespace,
		// because most hosts have only one.
		if net, err := os.Readlink(dir + "/ns/net"); err == nil && net != own {
			continue
		}
		line, err := os.ReadFile(dir + "/cmdline")
		if err != nil {
			continue // the process has exited
		}
		args := strings.Split(string(line), "\x00")
		root := dir + "/root" // the process may run in a container with its own root directory
		if _, err := os.Stat(root + "/"); err != nil {
			root = "/"
		}
		fn(regularFileFS(root), args)
	}
}

// AddressesAtBoot returns the VIPs that keepalived will manage after the next boot of the host whose file system
// is root.
func AddressesAtBoot(root fs.FS) []netip.Addr {
	unit := unitfile.Load(root, unitfile.Keepalived)
	if unit == nil || !unitfile.StartsAtBoot(root, unitfile.Keepalived) {
		return nil
	}
	return addressesFor(root, unit.Command(root))
}

// addressesFor returns the VIPs of a keepalived that is started with args.
func addressesFor(root fs.FS, args []string) []netip.Addr {
	if slices.ContainsFunc(args, withoutVRRP.MatchString) {
		return nil
	}
	source, configID := sourceFor(args)
	return Addresses(root, source, configID)
}

// BalancesLoad reports whether keepalived's configuration has a virtual server on the host whose file
// system is root. keepalived then keeps running beside quorate.
func BalancesLoad(root fs.FS) bool {
	args := unitfile.Load(root, unitfile.Keepalived).Command(root)
	source, configID := sourceFor(args)
	return readAlone(root, source, configID).balancer.first != nil
}

// sourceFor returns the configuration file and the config-id of a keepalived that is started with args.
func sourceFor(args []string) (s Source, configID string) {
	host, _ := os.Hostname() // keepalived's default config-id
	file := cmp.Or(flagValue(args, "-f", "--use-file"), "/etc/keepalived/keepalived.conf")
	return Source{Path: strings.TrimPrefix(file, "/")}, cmp.Or(flagValue(args, "-i", "--config-id"), host)
}

// withoutVRRP matches the flag that starts only the load balancer, also after short flags that take no value.
var withoutVRRP = regexp.MustCompile(`^(?:--check$|-[DGIRVXadelmnx]*C)`)

// flagValue returns the value of a command-line flag given by its short or long name, or "" if the
// flag is absent.
func flagValue(args []string, short, long string) string {
	for i, a := range args {
		if value, ok := strings.CutPrefix(a, long+"="); ok {
			return value
		}
		if (a == short || a == long) && i+1 < len(args) {
			return args[i+1]
		}
	}
	return ""
}

// regularFileFS is a file system, rooted at the named directory, that opens only regular files and
// directories. Any user can run a process named keepalived with an arbitrary configuration path,
// and opening a FIFO would block forever, while opening a device node could have side effects.
type regularFileFS string

// Open implements fs.FS.
func (root regularFileFS) Open(name string) (fs.File, error) {
	// O_PATH resolves the path without opening the file itself.
	fd, err := unix.Open(filepath.Join(string(root), name), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	defer unix.Close(fd)
	fdPath := fmt.Sprintf("/proc/self/fd/%d", fd)
	info, err := os.Stat(fdPath)
	if err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		err = &fs.PathError{Op: "open", Path: name, Err: errors.New("not a regular file")}
	}
	if err != nil {
		return nil, err
	}
	return os.Open(fdPath)
}
