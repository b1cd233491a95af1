package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// KeepalivedOptions configures a keepalived that runs either as an external router next to a
// cluster or as the daemon under test.
type KeepalivedOptions struct {
	State    string        // MASTER or BACKUP; default BACKUP
	Priority int           // 1 to 255
	VRID     int           // shared by both instances if VIPs has both address families
	Interval time.Duration // between adverts
	// VIPs lists the addresses with their prefix lengths. Each address family gets its own
	// instance, as VRRPv3 requires.
	VIPs []netip.Prefix
	// TrackFile is the optional path of a file that holds a number to add to the priority.
	TrackFile string
}

// StartKeepalived writes a configuration file for k and starts the system's keepalived with it.
func (h *Host) StartKeepalived(k KeepalivedOptions) (*Process, error) {
	return h.RunKeepalived(KeepalivedConfig(h.Name, k), LogDetail)
}

// KeepalivedConfig returns the text of a keepalived.conf with the given instances.
func KeepalivedConfig(router string, instances ...KeepalivedOptions) string {
	var b strings.Builder
	fmt.Fprintf(&b, "global_defs {\n\trouter_id %s\n\tvrrp_version 3\n}\n", router)
	for _, k := range instances {
		k.write(&b)
	}
	return b.String()
}

// LogDetail is the flag that makes keepalived log details such as each announcement.
const LogDetail = "--log-detail"

// RunKeepalived starts keepalived with the given configuration text and additional flags.
func (h *Host) RunKeepalived(config string, flags ...string) (*Process, error) {
	return h.RunKeepalivedFrom("keepalived", config, flags...)
}

// RunKeepalivedFrom is like [Host.RunKeepalived], with the name or path of the program.
func (h *Host) RunKeepalivedFrom(program, config string, flags ...string) (*Process, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return nil, fmt.Errorf("keepalived is not installed (apt-get install keepalived): %w", err)
	}
	base := filepath.Join(h.lab.dir, h.Name+"-keepalived")
	if err := os.WriteFile(base+".conf", []byte(config), 0o644); err != nil {
		return nil, fmt.Errorf("write keepalived's configuration: %w", err)
	}
	// Remove stale PID files. keepalived mistakes a killed instance that has not been reaped for a
	// running one.
	for _, pid := range []string{base + ".pid", base + "-vrrp.pid"} {
		if err := os.Remove(pid); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	// Without --no-syslog, a machine that runs no syslog daemon gets each message on /dev/console.
	// A serial console can block keepalived for so long that other routers take over.
	return h.Start(Command{Name: "keepalived", Nice: PackagedNice, Args: append([]string{
		path, "--vrrp", "--dont-fork", "--log-console", "--no-syslog",
		"--use-file", base + ".conf", "--pid", base + ".pid", "--vrrp_pid", base + "-vrrp.pid",
	}, flags...)})
}

// maxAdvertAddrs is the maximum number of addresses that keepalived puts into an advert. Its manual
// says to list the rest under virtual_ipaddress_excluded.
const maxAdvertAddrs = 20

func (k KeepalivedOptions) write(b *strings.Builder) {
	state := k.State
	if state == "" {
		state = "BACKUP"
	}
	var track string
	if k.TrackFile != "" {
		fmt.Fprintf(b, "track_file track%d {\n\tfile %q\n\tweight 1\n\tinit_file 0 overwrite\n}\n", k.VRID, k.TrackFile)
		track = fmt.Sprintf("\ttrack_file {\n\t\ttrack%d\n\t}\n", k.VRID)
	}
	for _, family := range []struct {
		name string
		has  func(netip.Addr) bool
	}{{"4", netip.Addr.Is4}, {"6", netip.Addr.Is6}} {
		var vips []string
		for _, v := range k.VIPs {
			if family.has(v.Addr()) {
				vips = append(vips, "\t\t"+v.String())
			}
		}
		if len(vips) == 0 {
			continue
		}
		listed := min(len(vips), maxAdvertAddrs)
		fmt.Fprintf(b, `vrrp_instance group%d_%s {
	state %s
	interface eth0
	virtual_router_id %d
	priority %d
	advert_int %g
%s	virtual_ipaddress {
%s
	}
	virtual_ipaddress_excluded {
%s
	}
}
`, k.VRID, family.name, state, k.VRID, k.Priority, k.Interval.Seconds(), track, strings.Join(vips[:listed], "\n"),
			strings.Join(vips[listed:], "\n"))
	}
}
