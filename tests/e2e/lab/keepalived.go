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

// A Keepalived says how a keepalived is to be run: as the outside router beside a
// cluster, or as the daemon under test.
type KeepalivedOptions struct {
	State    string        // MASTER or BACKUP; empty: BACKUP
	Priority int           // 1 to 255
	VRID     int           // of the instance, or of both when VIPs have two families
	Interval time.Duration // between adverts
	// VIPs with prefix length. Each family gets an instance of its own, as VRRPv3 has it.
	VIPs []netip.Prefix
	// Track is the path of a file with a number that is added to the priority; empty: there is none.
	TrackFile string
}

// StartKeepalived writes a configuration and starts the machine's keepalived with it.
func (h *Host) StartKeepalived(k KeepalivedOptions) (*Process, error) {
	return h.RunKeepalived(KeepalivedConfig(h.Name, k), LogDetail)
}

// KeepalivedConfig is a configuration file with these instances.
func KeepalivedConfig(router string, instances ...KeepalivedOptions) string {
	var b strings.Builder
	fmt.Fprintf(&b, "global_defs {\n\trouter_id %s\n\tvrrp_version 3\n}\n", router)
	for _, k := range instances {
		k.write(&b)
	}
	return b.String()
}

// LogDetail has keepalived log each announcement, for instance. That makes it slower.
const LogDetail = "--log-detail"

// RunKeepalived starts it with a whole configuration file, and more flags.
func (h *Host) RunKeepalived(config string, flags ...string) (*Process, error) {
	path, err := exec.LookPath("keepalived")
	if err != nil {
		return nil, fmt.Errorf("keepalived is not installed (apt-get install keepalived): %w", err)
	}
	base := filepath.Join(h.lab.dir, h.Name+"-keepalived")
	if err := os.WriteFile(base+".conf", []byte(config), 0o644); err != nil {
		return nil, fmt.Errorf("write keepalived's configuration: %w", err)
	}
	// It takes one that was killed here, and that nobody has waited for, for one that runs.
	for _, pid := range []string{base + ".pid", base + "-vrrp.pid"} {
		if err := os.Remove(pid); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return h.Start(Command{Name: "keepalived", Nice: PackagedNice, Args: append([]string{
		path, "--vrrp", "--dont-fork", "--log-console",
		"--use-file", base + ".conf", "--pid", base + ".pid", "--vrrp_pid", base + "-vrrp.pid",
	}, flags...)})
}

// advertRoom is how many addresses keepalived puts into an advert at most. Its manual wants the others beside them.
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
`, k.VRID, family.name, state, k.VRID, k.Priority, k.Interval.Seconds(), track, strings.Join(vips[:listed], "\n"), strings.Join(vips[listed:], "\n"))
	}
}
