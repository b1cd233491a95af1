package incidents

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A fault is something that goes wrong on one host.
type fault struct {
	name      string
	nodesOnly bool        // the fault makes no sense on a shared witness
	prepare   func(*host) // runs before the cluster starts; may be nil
	inject    func(*host)
	repair    func(*host)
	// The first finding must match cause, and its advice must match fix. Both are regular expressions.
	cause, fix string
	// mayLookDead means that other nodes may be unable to tell the fault from a host that is off. Their
	// advice must include the repair nevertheless.
	mayLookDead bool
	// keepsContact means that all running nodes still reach each other, so the cluster must become
	// idle.
	keepsContact bool
	// isErratic means that the figures and the consequences differ from one moment to the next, so that neither
	// the output nor the doctor's verdict is fixed.
	isErratic bool
	// unknownToForecast means that the fault breaks a failover although the forecast is healthy.
	unknownToForecast bool
	// history is a regular expression that `quorate events` must match once the fault of an owner is over. It is
	// empty if the group does not move, or the owner cannot tell why.
	history string
}

var faults = []fault{
	{name: "host-off", inject: (*host).powerOff, repair: (*host).powerOn,
		cause: "host does not respond", fix: "powered on", keepsContact: true},
	{name: "daemon-stopped", inject: (*host).stop, repair: (*host).start,
		cause: "not running|is the daemon running", fix: "start", keepsContact: true},
	{name: "cable-pulled", inject: func(h *host) { h.must(h.Unplug()) }, repair: func(h *host) { h.must(h.Replug()) },
		cause: "eth0 .*no carrier", fix: "cable", mayLookDead: true, history: "n1 had released the group: .*no carrier"},
	{name: "wrong-vlan", inject: func(h *host) { h.must(h.Isolate()) }, repair: func(h *host) { h.must(h.ClearLoss()) },
		cause: "cut.off", fix: "VLAN", mayLookDead: true, history: "n1 (could not reach a|had released .*reaches no) majority|no-lan"},
	{name: "partial-loss", nodesOnly: true,
		inject: func(h *host) { h.must(h.SetLoss(30)) }, repair: func(h *host) { h.must(h.ClearLoss()) },
		cause: "packet loss", fix: "switch port", isErratic: true},
	{name: "interface-renamed", nodesOnly: true, inject: rename("eth0", "ens3"), repair: rename("ens3", "eth0"),
		cause: "eth0: no such interface", fix: "rename", history: "n1 had released the group: .*interface"},
	{name: "firewall-tcp", inject: closePort("tcp"), repair: openPort,
		cause: "TCP connections with .* fail", fix: "allow TCP on port 7950"},
	{name: "firewall-udp", inject: closePort("udp"), repair: openPort,
		cause: "UDP does not reach|not over UDP", fix: "allow (TCP and )?UDP on port 7950"},
	{name: "firewall-both", inject: closePort("{ tcp, udp }"), repair: openPort,
		cause: "TCP and UDP do not reach|not over UDP", fix: "allows? TCP and UDP on port 7950"},
	{name: "service-dead", nodesOnly: true, inject: (*host).stopService, repair: (*host).startService,
		cause: "proxy.*connection refused", fix: "repair the service", keepsContact: true, history: "check-failed: check proxy"},
	{name: "notify-not-executable", nodesOnly: true, inject: chmodHook(0o644), repair: chmodHook(0o755),
		cause: "bin/start.* not executable", fix: "chmod", keepsContact: true, unknownToForecast: true},
	{name: "start-hook-not-executable", nodesOnly: true, prepare: func(h *host) { h.site.startHook = "before_active" },
		inject: chmodHook(0o644), repair: chmodHook(0o755),
		cause: "bin/start.* not executable", fix: "chmod", keepsContact: true},
	{name: "disk-full", prepare: (*host).addDisk,
		inject: func(h *host) { h.must(h.disk.Fill()) }, repair: func(h *host) { h.must(h.disk.Unfill()) },
		cause: "no space left", fix: "free (up )?space", keepsContact: true},
	{name: "disk-read-only", prepare: (*host).addDisk,
		inject: func(h *host) { h.must(h.disk.FailReadOnly()) }, repair: (*host).replaceDisk,
		cause: "read-only file system", fix: "repair that disk", keepsContact: true},
	{name: "wrong-key", inject: (*host).spoilKey, repair: (*host).repairKey,
		cause: "different (cluster )?key", fix: "copy the key_file|witness forget"},
	{name: "data-lost", inject: (*host).loseData, repair: (*host).rejoin,
		cause: "data_dir|data directory", fix: "quorate remove|witness --token"},
}

func (h *host) hasSecondNetwork() bool { return h.site.secondNetwork && !h.isWitness() }

func (h *host) powerOff() {
	h.isOff = true
	h.must(h.daemon.Freeze()) // the peers must not see its connections close
	h.must(h.Unplug())
	if h.hasSecondNetwork() {
		h.must(h.UnplugSecondNetwork())
	}
	h.must(h.daemon.Kill())
}

func (h *host) powerOn() {
	h.isOff = false
	h.must(h.Replug())
	if h.hasSecondNetwork() {
		h.must(h.ReplugSecondNetwork())
	}
	h.start()
}

func rename(from, to string) func(*host) {
	return func(h *host) {
		h.shell(fmt.Sprintf("ip -batch - <<E\nlink set %s down\nlink set %[1]s name %s\nlink set %[2]s up\nE", from, to))
	}
}

// closePort returns a fault in which the host's firewall drops what arrives for the node port.
func closePort(protocols string) func(*host) {
	return func(h *host) {
		h.shell("nft 'table inet firewall { chain input { type filter hook input priority 0; meta l4proto " +
			protocols + " th dport 7950 drop; }; }'")
	}
}

func openPort(h *host) { h.shell("nft delete table inet firewall") }

func chmodHook(mode os.FileMode) func(*host) {
	return func(h *host) { h.must(os.Chmod(h.path("bin/start"), mode)) }
}

func (h *host) addDisk() {
	mountPoint := h.path(h.site.lab.ID() + "-disk")
	h.must(os.Mkdir(mountPoint, 0o755))
	disk, err := h.site.lab.NewDiskOfSize(mountPoint, 64<<20)
	if errors.Is(err, lab.ErrNoDisks) {
		h.site.t.Skip(err)
	}
	h.must(err)
	h.disk = disk
	h.dataDir = filepath.Join(mountPoint, "data")
}

func (h *host) replaceDisk() {
	h.must(h.daemon.Kill())
	h.must(h.disk.Replace())
	h.start()
}

// spoilKey restarts the host with a key that the others do not have.
func (h *host) spoilKey() {
	h.stop()
	file := h.path("cluster.key")
	if h.isWitness() {
		file = must.Get(filepath.Glob(filepath.Join(h.dataDir, "clusters", "*", "keys")))(h.site.t)[0]
	}
	h.must(os.WriteFile(file, []byte(h.site.newKey()), 0o600))
	h.start()
}

func (h *host) repairKey() {
	if h.isWitness() {
		h.site.await("the witness forgets the silent cluster", func() string {
			if _, err := lab.RunCLI(h.site.t.Context(), h.site.binary, "witness", "forget", "prod", "--dir", h.dataDir); err != nil {
				return err.Error()
			}
			return ""
		})
		return
	}
	h.stop()
	h.writeKey(h.site.key)
	h.start()
}

func (h *host) loseData() {
	h.stop()
	h.must(os.RemoveAll(h.dataDir))
	h.start()
}

// rejoin makes a host that has lost its data a voter again, as the manual describes.
func (h *host) rejoin() {
	if !h.isWitness() {
		h.peer().mustRun("remove", h.Name)
		return
	}
	h.site.readToken()
	for _, node := range h.site.hosts {
		node.writeConfig()
		node.must(syscall.Kill(node.daemon.Pid(), syscall.SIGHUP))
	}
}
