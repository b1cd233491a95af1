package fence

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// clsact is the attacher for kernels without tcx. It attaches direct-action BPF filters under the
// clsact qdisc, which outlive the process.
type clsact struct{}

func (clsact) kind() AttachMode { return Clsact }

// filterPref is the preference of the fence's filters. It is the lowest value that can be
// requested, so that they run before other filters. Among BPF filters with the same preference, the
// newest runs first.
const filterPref = 1

// filterHandle is the base of the fence's filter handles, which distinguish filters of the same
// preference. A loader that specifies no handle gets the lowest free one, and some loaders, such as
// Cilium's, replace whichever filter has handle 1. The fence's handles start with the bytes "qu",
// which no loader uses by default.
const filterHandle = 0x7175_0000

// freeHandle returns a handle that no filter in list uses. The search starts at a hash of name, so
// that daemons attaching their fences concurrently pick different handles.
func freeHandle(name string, list []attachedProgram) uint32 {
	h := fnv.New32a()
	h.Write([]byte(name))
	for n := h.Sum32(); ; n++ {
		handle := filterHandle | n&0xffff
		if !slices.ContainsFunc(list, func(a attachedProgram) bool { return a.handle == handle }) {
			return handle
		}
	}
}

func (clsact) parentHandle(dir direction) uint32 {
	if dir == ingress {
		return netlink.HANDLE_MIN_INGRESS
	}
	return netlink.HANDLE_MIN_EGRESS
}

func (c clsact) listFilters(d device, dir direction) ([]netlink.Filter, error) {
	dev := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: d.index}}
	return rtnetlink.Dump("the filters at "+dir.String(), func() ([]netlink.Filter, error) {
		return netlink.FilterList(dev, c.parentHandle(dir))
	})
}

func (c clsact) listPrograms(d device, dir direction) ([]attachedProgram, error) {
	all, err := c.listFilters(d, dir)
	if isNoClsactErr(err) {
		return nil, nil
	}
	return chainZeroFilters(all), err
}

// isNoClsactErr reports whether err means that the interface does not exist or has no clsact qdisc.
func isNoClsactErr(err error) bool {
	return errors.Is(err, unix.ENODEV) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT)
}

// chainZeroFilters returns the BPF filters that always run, as opposed to those reached only by a
// jump to another chain. Classic BPF filters have no program ID, but are included because they can
// end the chain.
func chainZeroFilters(all []netlink.Filter) (list []attachedProgram) {
	for _, f := range all {
		b, ok := f.(*netlink.BpfFilter)
		if !ok || b.Handle == 0 {
			continue // the kernel also lists an entry without a handle for the preference itself
		}
		if b.Chain != nil && *b.Chain != 0 {
			continue
		}
		list = append(list, attachedProgram{ebpf.ProgramID(b.Id), b.Handle})
	}
	return list
}

func (c clsact) attach(d device, dir direction, prog *ebpf.Program, name string) error {
	// Adding the qdisc also fails with EEXIST if the ingress qdisc occupies the slot. A program can
	// then still be attached on ingress.
	if err := netlink.QdiscAdd(clsactQdisc(d)); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	list, err := c.listPrograms(d, dir)
	if err != nil {
		return err
	}
	err = netlink.FilterAdd(&netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{
			LinkIndex: d.index,
			Parent:    c.parentHandle(dir),
			Handle:    freeHandle(name, list),
			Priority:  filterPref,
			Protocol:  unix.ETH_P_ALL,
		},
		Fd:           prog.FD(),
		Name:         name,
		DirectAction: true,
	})
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("preference %d may be used by another type of filter (see `tc filter show dev %s %s`); "+
			"move that filter to a higher preference: %w", filterPref, d.name, dir, err)
	}
	return err
}

// ingressQdiscError returns an error explaining that the ingress qdisc on d prevents attaching the
// fence, and how to fix that.
func ingressQdiscError(d device) error {
	return fmt.Errorf("attach the fence to %s: its ingress queueing discipline has no egress hook and conflicts "+
		"with clsact, so this node cannot hold VIPs. Replace ingress with clsact wherever it is configured "+
		"(in its filters, use `ingress` instead of `parent ffff:`), and run `tc qdisc del dev %[1]s ingress` "+
		"now. Linux 6.6 and later support both together", d.name)
}

func clsactQdisc(d device) *netlink.GenericQdisc {
	return &netlink.GenericQdisc{
		QdiscType: "clsact",
		QdiscAttrs: netlink.QdiscAttrs{
			LinkIndex: d.index,
			Handle:    netlink.MakeHandle(0xffff, 0),
			Parent:    netlink.HANDLE_CLSACT,
		},
	}
}

// replace is not supported, because it would gain nothing: adding a filter next to another one and
// deleting that one are both quick.
func (clsact) replace(device, direction, attachedProgram, *ebpf.Program) error {
	return errors.ErrUnsupported
}

func (c clsact) detach(d device, dir direction, a attachedProgram) error {
	return netlink.FilterDel(&netlink.BpfFilter{FilterAttrs: netlink.FilterAttrs{
		LinkIndex: d.index,
		Parent:    c.parentHandle(dir),
		Handle:    a.handle,
		Priority:  filterPref,
		Protocol:  unix.ETH_P_ALL,
	}})
}

// cleanup removes the clsact qdisc if no filter of any kind is left on it.
func (c clsact) cleanup(d device) error {
	for _, dir := range directions {
		all, err := c.listFilters(d, dir)
		if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
			return err
		}
		if len(all) > 0 {
			return nil
		}
	}
	// The request names the qdisc kind, because otherwise the kernel would also delete an ingress
	// qdisc in that slot.
	req := nl.NewNetlinkRequest(unix.RTM_DELQDISC, unix.NLM_F_ACK)
	req.AddData(&nl.TcMsg{
		Family:  nl.FAMILY_ALL,
		Ifindex: int32(d.index),
		Handle:  netlink.MakeHandle(0xffff, 0),
		Parent:  netlink.HANDLE_CLSACT,
	})
	req.AddData(nl.NewRtAttr(nl.TCA_KIND, nl.ZeroTerminated("clsact")))
	if _, err := req.Execute(unix.NETLINK_ROUTE, 0); err != nil && !isNoClsactErr(err) {
		return fmt.Errorf("remove the clsact queueing discipline: %w", err)
	}
	return nil
}
