package host

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// OtherClusters coordinates with the daemons of other clusters in this network namespace, so that
// each address belongs to one cluster. Each daemon has its own fence, which blocks the VIPs for
// which it has no lease.
//
//   - An address that another daemon has on this host remains that daemon's. This daemon neither
//     takes it over nor removes it.
//   - This cluster's VIPs are removed from the fence of a dead daemon, because this cluster's own
//     fence blocks them. Such a fence is left behind when the cluster is renamed, for example. A
//     running daemon drops from its own fence the addresses that its configuration no longer
//     contains.
//   - If both clusters configure the same address, both fences block it, so that two hosts never
//     serve it. Both daemons report the problem in their status.
//
// Only the agent's goroutine that changes the host (the host worker) is allowed to call its
// methods, except for Problems and the fence that WrapFence returns.
type OtherClusters struct {
	kernel    *kernel.Kernel
	tag       string
	log       *slog.Logger
	checkedAt election.Instant // when the other clusters were last checked
	// The addresses that other clusters' running daemons were blocking on this host at the last
	// check.
	blocked []netip.Addr
	// One socket per VIP. Its name tells other clusters' daemons on this host that this cluster
	// configures the VIP.
	markerSockets map[netip.Addr]net.PacketConn
	duplicates    atomic.Pointer[[]netip.Addr] // the VIPs that another cluster configures too
	// Addresses that, at the last check, were in the fence of another running daemon but not in
	// this daemon's.
	busy atomic.Pointer[map[netip.Addr]bool]
}

// otherClustersInterval is how often this daemon checks the state of other clusters on this host.
const otherClustersInterval = 5 * time.Second

// NewOtherClusters returns an OtherClusters and configures k to leave the addresses of other
// daemons untouched.
func NewOtherClusters(k *kernel.Kernel, cluster string, log *slog.Logger) *OtherClusters {
	o := &OtherClusters{kernel: k, tag: FenceTag(cluster), log: log, markerSockets: map[netip.Addr]net.PacketConn{}}
	k.SetOtherDaemonsFunc(o.heldAddrs)
	return o
}

// Problems returns a message for each VIP that is also configured in another cluster on this host.
// It is safe for concurrent use.
func (o *OtherClusters) Problems() []string {
	duplicates := o.duplicates.Load()
	if duplicates == nil || len(*duplicates) == 0 {
		return nil
	}
	return slicesx.Map(*duplicates, DuplicateVIPMessage)
}

// heldAddrs returns the addresses that other daemons have on this host. A dead daemon keeps its
// addresses until its lease expires, because it may be restarted before then.
func (o *OtherClusters) heldAddrs() map[netip.Addr]bool {
	held := map[netip.Addr]bool{}
	others, daemons, err := o.discover()
	if err != nil {
		o.log.Warn("failed to read the addresses of other clusters on this host", "error", err)
	}
	for _, other := range others {
		alive := daemons.alive[other.Tag]
		for a, until := range other.Entries {
			held[a] = held[a] || belongsToOtherDaemon(alive, vipctl.Boottime(until), clock.Read().Boot)
		}
	}
	return held
}

// belongsToOtherDaemon reports whether an address listed in another daemon's fence still belongs to
// that daemon: the daemon is running, or its lease deadline for the address has not passed.
//
//quorate:rule leave-other-daemons-vips
func belongsToOtherDaemon(alive bool, until, now vipctl.Boottime) bool { return alive || now < until }

// WrapFence wraps f so that it refuses to store a lease deadline for an address that another
// cluster's daemon has on this host. Such a deadline would stop that daemon from serving the
// address. The agent does not install an address whose deadline could not be stored.
func (o *OtherClusters) WrapFence(f agent.Fence) agent.Fence { return conflictCheckingFence{f, o} }

type conflictCheckingFence struct {
	agent.Fence
	others *OtherClusters
}

// Set writes the lease deadline of the addresses to the fence. If another cluster's daemon on this
// host has any of them, it fails and writes nothing.
func (f conflictCheckingFence) Set(addrs []netip.Addr, until election.Instant) error {
	if a, ok := f.others.findConflict(addrs); ok {
		return fmt.Errorf("the daemon of another cluster on this host holds %s: "+
			"remove it from the configuration of one of the clusters", a)
	}
	return f.Fence.Set(addrs, until)
}

// findConflict returns one of addrs that another quorate daemon on this host holds, if there is
// one. It searches the cached result of the last check and then verifies a match, because the other
// daemon may have released the address since.
func (o *OtherClusters) findConflict(addrs []netip.Addr) (taken netip.Addr, ok bool) {
	busy := o.busy.Load()
	if busy == nil || len(*busy) == 0 {
		return taken, false
	}
	i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return (*busy)[a.WithZone("")] })
	if i < 0 || !o.heldAddrs()[addrs[i].WithZone("")] {
		return taken, false
	}
	return addrs[i], true
}

// discover returns the fences of other clusters on this host, and what is known about their
// daemons. It finds none if this process lacks permission to use BPF.
func (o *OtherClusters) discover() (others []fence.OtherFence, daemons liveDaemons, err error) {
	err = o.kernel.InNamespace(func() error {
		if others, err = fence.OtherFences(o.tag); errors.Is(err, fence.ErrUnavailable) {
			return nil
		}
		if err != nil || len(others) == 0 {
			return err
		}
		daemons, err = scanSockets(o.tag)
		return err
	})
	return others, daemons, err
}

// refresh checks the other clusters on this host if a check is due, and returns the addresses that
// their fences block, except for those in vips. The own argument is this cluster's fence, or nil if
// it has none.
func (o *OtherClusters) refresh(vips []netip.Addr, own *fence.Fence) []netip.Addr {
	if o == nil {
		return nil
	}
	if o.checkedAt == 0 || clock.Now().Sub(o.checkedAt) >= otherClustersInterval {
		if err := o.resolveOverlaps(vips, own); err != nil {
			o.log.Warn("failed to coordinate addresses with other clusters on this host; retrying", "error", err)
		}
		o.checkedAt = clock.Now()
	}
	return slicesx.Difference(o.blocked, vips)
}

// resolveOverlaps handles VIPs of this cluster that other quorate daemons on this host also know.
// It removes them from the fences that dead daemons left behind, and reports those that running
// daemons have configured too.
func (o *OtherClusters) resolveOverlaps(vips []netip.Addr, own *fence.Fence) error {
	others, daemons, err := o.discover()
	if err != nil {
		return err
	}
	o.blocked = nil
	wanted := map[netip.Addr]bool{} // addresses that another running daemon configures or blocks
	maps.Copy(wanted, daemons.configured)
	busy := map[netip.Addr]bool{}
	var errs []error
	for _, other := range others {
		if !daemons.alive[other.Tag] {
			errs = append(errs, o.reclaimFromDeadDaemon(other, vips, own))
			continue
		}
		o.blocked = append(o.blocked, other.Guarded...)
		for _, a := range other.Guarded {
			wanted[a] = true
		}
		for a := range other.Entries {
			wanted[a] = true
			busy[a] = true
		}
	}
	if own != nil && len(busy) > 0 {
		have, err := own.Deadlines()
		if err != nil {
			return err
		}
		for a := range have {
			delete(busy, a)
		}
	}
	o.busy.Store(&busy)
	known := o.duplicates.Load()
	var duplicates []netip.Addr
	for _, a := range slices.SortedFunc(maps.Keys(daemons.configured), netip.Addr.Compare) {
		if !slices.Contains(vips, a) {
			continue
		}
		duplicates = append(duplicates, a)
		if known == nil || !slices.Contains(*known, a) {
			o.log.Error(DuplicateVIPMessage(a))
		}
	}
	o.duplicates.Store(&duplicates)
	return errors.Join(append(errs, o.publishMarkers(vips, wanted))...)
}

// DuplicateVIPMessage returns a message that explains how to fix a VIP that is also configured in
// another cluster on this host.
func DuplicateVIPMessage(a netip.Addr) string {
	text := fmt.Sprintf("%s is configured both in this cluster and in another whose daemon runs on this host. Each "+
		"blocks the other from using it, so that two hosts never hold it: remove it from one cluster's configuration",
		a)
	if fsm.IsIPv6LinkLocal(a) {
		text += ". This applies to all links; a single cluster can use it on several"
	}
	return text
}

// reclaimFromDeadDaemon removes this cluster's VIPs from the fence that another cluster's dead
// daemon has left on this host. A VIP is removed only once that daemon's lease has expired and this
// cluster's own fence blocks it. If that leaves the other fence empty, it is detached.
//
// A permanent VIP that the dead daemon has left stays in its fence until a reconciliation has
// removed the address.
func (o *OtherClusters) reclaimFromDeadDaemon(other fence.OtherFence, vips []netip.Addr, own *fence.Fence) error {
	blocklist := vips // without a BPF fence, address lifetimes enforce the leases of all VIPs
	var ownEntries map[netip.Addr]election.Instant
	if own != nil {
		var err error
		if blocklist, err = own.Blocklist(); err != nil {
			return err
		}
		if ownEntries, err = own.Deadlines(); err != nil {
			return err
		}
	}
	now := clock.Read().Boot // before the search, which omits the addresses of unexpired leases
	leftovers, err := findPermanentVIPs(o.kernel, func(a netip.Addr) bool {
		_, isOwn := ownEntries[a]
		return !isOwn
	})
	if err != nil {
		return err
	}
	canReclaim := func(a netip.Addr) bool {
		return slices.Contains(vips, a) && slices.Contains(blocklist, a) && !slices.Contains(leftovers, a) &&
			!belongsToOtherDaemon(false, vipctl.Boottime(other.Entries[a]), now)
	}
	inOtherFence := slices.AppendSeq(slices.Clone(other.Guarded), maps.Keys(other.Entries))
	if !slices.ContainsFunc(inOtherFence, canReclaim) {
		return nil
	}
	return o.kernel.InNamespace(func() error {
		lock, err := net.Listen("unix", fenceLockPrefix+other.Tag)
		if errors.Is(err, syscall.EADDRINUSE) {
			return nil // the other daemon has just started
		}
		if err != nil {
			return fmt.Errorf("lock the fence of another cluster: %w", err)
		}
		defer lock.Close()
		o.log.Warn("removing this cluster's VIPs from a stale fence left by another cluster's daemon", "tag", other.Tag)
		return removeFromFence(other.Tag, canReclaim)
	})
}

// removeFromFence makes the fence with the given cluster tag forget the matching addresses: it
// removes their lease entries and stops blocking them. If no address remains, it detaches the
// fence.
func removeFromFence(tag string, match func(netip.Addr) bool) (err error) {
	f, err := fence.Open(fence.Options{Tag: tag})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	entries, err := f.Deadlines()
	if err != nil {
		return err
	}
	blocklist, err := f.Blocklist()
	if err != nil {
		return err
	}
	toDelete := slices.DeleteFunc(slices.Collect(maps.Keys(entries)), func(a netip.Addr) bool { return !match(a) })
	blocklist = slices.DeleteFunc(blocklist, match)
	if len(blocklist) == 0 && len(toDelete) == len(entries) {
		return f.Detach()
	}
	// Unblocking takes two steps. Delete removes the addresses' lease deadlines, which puts them on
	// the blocklist. SetBlocklist then replaces that list with one that omits them.
	if err := f.Delete(toDelete); err != nil {
		return err
	}
	if err := f.SetBlocklist(blocklist); err != nil {
		return err
	}
	_, err = f.AttachAll()
	return err
}

// Daemons publish their state to each other through the names of Unix sockets in the abstract
// namespace. That needs no files, and the kernel removes the sockets when a daemon dies.
const (
	// Socket name prefix, followed by the cluster tag; see LockFence.
	fenceLockPrefix = "@quorate-fence-"
	// Prefix of the names with which a daemon tells other clusters' daemons on this host about its
	// VIPs. It is followed by the cluster's FenceTag, a hyphen and a VIP; see publishMarkers.
	vipMarkerPrefix = "@quorate-names-"
)

// liveDaemons describes the running daemons in a network namespace.
type liveDaemons struct {
	alive map[string]bool // by fence tag
	// VIPs that other daemons have marked as configured in their cluster too.
	configured map[netip.Addr]bool
}

// scanSockets reads the names of the abstract Unix sockets to find the running daemons, and the
// VIPs that those with another tag than ownTag have marked as configured in more than one cluster.
func scanSockets(ownTag string) (daemons liveDaemons, err error) {
	daemons = liveDaemons{map[string]bool{}, map[netip.Addr]bool{}}
	f, err := os.Open("/proc/thread-self/net/unix")
	if err != nil {
		return daemons, fmt.Errorf("list the other running daemons: %w", err)
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		_, name, _ := strings.Cut(lines.Text(), "@quorate-")
		name = "@quorate-" + name
		if tag, ok := strings.CutPrefix(name, fenceLockPrefix); ok {
			daemons.alive[tag] = true
		}
		if rest, ok := strings.CutPrefix(name, vipMarkerPrefix); ok {
			tag, text, _ := strings.Cut(rest, "-")
			if a, err := netip.ParseAddr(text); err == nil && tag != ownTag {
				daemons.configured[a] = true
			}
		}
	}
	return daemons, lines.Err()
}

// publishMarkers keeps an abstract Unix socket open for each address in wanted that is also a VIP
// of this cluster. The socket's name contains the VIP, so that the other daemons can detect that
// two clusters configure it.
func (o *OtherClusters) publishMarkers(vips []netip.Addr, wanted map[netip.Addr]bool) error {
	for a, s := range o.markerSockets {
		if !wanted[a] || !slices.Contains(vips, a) {
			_ = s.Close()
			delete(o.markerSockets, a)
		}
	}
	return o.kernel.InNamespace(func() error {
		for _, a := range vips {
			if !wanted[a] || o.markerSockets[a] != nil {
				continue
			}
			s, err := net.ListenPacket("unixgram", vipMarkerPrefix+o.tag+"-"+a.String())
			if err != nil {
				return fmt.Errorf("notify another cluster's daemon that %s is configured in both clusters: %w", a, err)
			}
			o.markerSockets[a] = s
		}
		return nil
	})
}
