// Package vipctl provides the building blocks for moving a virtual IP address (VIP) between hosts
// on a LAN: it builds the ARP and IPv6 Neighbor Discovery frames that announce and probe a VIP,
// parses the frames that reveal an address conflict, and computes when to announce.
//
// The package performs no I/O. Frames are byte slices that include the Ethernet header, and time is
// passed in as an argument or returned as an offset. The subpackages listed below do the I/O on
// Linux. Neither they nor this package decide which host owns a VIP; see package election.
//
// # Announcing a VIP
//
// After a host has added a VIP, its neighbors still have the previous owner's MAC address in their
// caches. [GratuitousARP] and [UnsolicitedNA] build the broadcast and multicast frames that update
// those caches. Frames can be lost or ignored, so they are repeated according to a [Schedule]:
//
//	frame, err := vipctl.GratuitousARP(vip, mac, vipctl.ARPRequest)
//	if err != nil {
//		return err
//	}
//	start := time.Now()
//	schedule := vipctl.Schedule(5, 0)
//	for n := 0; ; n++ {
//		offset, ok := schedule.At(n)
//		if !ok {
//			break
//		}
//		time.Sleep(time.Until(start.Add(offset)))
//		send(frame) // for example, on a packet socket
//	}
//
// Some neighbors ignore gratuitous announcements. [UnicastARP] and [UnicastNS] build unicast
// requests that update the cache of one such neighbor, and [PlanUnicastAnnouncements] plans which
// of these to send. To let a new owner know the neighbors of the previous one, nodes exchange their
// neighbor tables as a [LANSegment] (see [AppendSegment] and [DecodeSegment]) and store them in a
// [NeighbourCache].
//
// # Detecting address conflicts
//
// [ProbeARP] and [NeighborSolicitation] build frames that ask whether another host uses an address,
// without changing any cache. [ParseConflict] extracts the claimed address from a reply or
// announcement, and [ConflictReportLimiter] limits how often such claims are reported.
//
// # Egress queueing delay
//
// A frame that was sent just before a lease expired can still be waiting in a traffic control queue
// afterwards. [Queue] describes a queueing discipline or class, and [MaxQueueDelay] and
// [QueueDelays] compute an upper bound on that delay from the queue settings.
//
// # Subpackages
//
// These subpackages are meant for use by other programs:
//
//   - [github.com/quorate/quorate/vipctl/kernel] adds and removes addresses, routes and rules,
//     watches interfaces, and opens packet sockets.
//   - [github.com/quorate/quorate/vipctl/lan] sends announcements and probes, and watches for
//     conflicts.
//   - [github.com/quorate/quorate/vipctl/fence] attaches a BPF program that stops the host from
//     using a VIP after its lease expires, even if the process has died.
//   - [github.com/quorate/quorate/vipctl/traffic] closes the connections of a VIP and waits for
//     egress queues to drain.
//   - [github.com/quorate/quorate/vipctl/vmac] manages macvlan interfaces with VRRP virtual MAC
//     addresses.
//
// The others exist for quorate's own use. The same goes for kernel.Kernel.Dump and lan.HelloSocket,
// which use their types.
//
//   - [github.com/quorate/quorate/vipctl/arpfilter] blocks ARP for VIPs on interfaces that do not
//     have the fence.
//   - [github.com/quorate/quorate/vipctl/hello] detects whether an interface can reach its LAN.
//   - [github.com/quorate/quorate/vipctl/rtnetlink] is the low-level netlink client that the other
//     subpackages use.
//
// A typical takeover opens the fence until the lease deadline (fence.Fence.SetUntil), adds the VIP
// (kernel.Kernel.AddAddresses) and announces it (lan.LANs.Announce). A planned release resets open
// connections (traffic.ResetConnections), closes the fence, removes the VIP
// (kernel.Kernel.RemoveAddresses) and deletes the fence entry (fence.Fence.Delete).
//
// In the exported names of all these packages, "link" and "device" both mean a network interface.
package vipctl
