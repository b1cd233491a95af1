// Package offload finds the NICs whose receive offload prevents relaying connections
// (keep_connections).
//
// With large receive offload (LRO), a NIC merges TCP segments into packets that exceed the MTU. The
// kernel can send such a packet on only if the driver has recorded how to split it again, which
// hv_netvsc (Hyper-V), for example, does not. The kernel therefore switches LRO off on interfaces
// that route or bridge, but it does not know that the fence forwards packets.
package offload

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/linktopo"
	"github.com/quorate/quorate/vipctl/kernel"
)

// segmentingDrivers lists the drivers that set gso_type and gso_size on the packets that LRO has
// merged, from the segment size that the device reports. The comments name the function that does
// so. Drivers that only estimate the size, such as ixgbe and mlx5_core, are not listed.
var segmentingDrivers = []string{
	"bnx2x",      // bnx2x_set_gro_params
	"gve",        // gve_rx_complete_rsc
	"virtio_net", // virtio_net_hdr_to_skb; only older kernels report its offload as LRO
	"vmxnet3",    // vmxnet3_rq_rx_complete
}

// An lroState is the state of large receive offload on one NIC.
type lroState struct {
	enabled bool
	driver  string // empty if LRO is disabled, or the driver does not report its name
}

// losesSegmentation reports whether the NIC may deliver merged packets that cannot be split again.
func (s lroState) losesSegmentation() bool {
	return s.enabled && !slices.Contains(segmentingDrivers, s.driver)
}

// CoalescingNICs returns the names of the NICs that merge packets so that they cannot be relayed.
// Each is listed under its own name, and under that of every interface that is stacked on it, such
// as a bond or VLAN. NICs in other network namespaces are not found.
func CoalescingNICs(k *kernel.Kernel) (byLink map[string][]string, err error) {
	links, err := k.CachedDevices()
	if err != nil {
		return nil, err
	}
	err = k.InNamespace(func() error {
		socket, err := openEthtool()
		if err != nil {
			return err
		}
		defer socket.close()
		byLink, err = findCoalescing(links, socket.readLRO)
		return err
	})
	return byLink, err
}

// findCoalescing implements CoalescingNICs for the given interfaces.
func findCoalescing(links []netlink.Link, readLRO func(nic string) (lroState, error)) (map[string][]string, error) {
	byLink := map[string][]string{}
	for _, l := range links {
		// A bond or macvlan interface can report LRO too, but merges nothing itself.
		if l.Type() != "device" {
			continue
		}
		nic := l.Attrs().Name
		state, err := readLRO(nic)
		if errors.Is(err, unix.ENODEV) {
			continue // removed, renamed or suspended
		}
		if err != nil {
			return nil, fmt.Errorf("read the offload settings of %s: %w", nic, err)
		}
		if !state.losesSegmentation() {
			continue
		}
		for _, name := range linktopo.Stack(links, l) {
			byLink[name] = append(byLink[name], nic)
		}
	}
	return byLink, nil
}
