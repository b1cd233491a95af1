package lab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// An Advert is a VRRP advertisement (RFC 9568, section 5) that a host sent.
type Advert struct {
	Host     string     `json:"host"`
	At       Instant    `json:"at"`
	Source   netip.Addr `json:"source"`
	Version  int        `json:"version"`
	VRID     int        `json:"vrid"`
	Priority int        `json:"priority"`
}

// An AddressChange records that an address was added to a host (Held is true) or removed from it.
type AddressChange struct {
	Host string     `json:"host"`
	Addr netip.Addr `json:"addr"`
	At   Instant    `json:"at"`
	Held bool       `json:"held"`
	// ValidLft is the valid lifetime in seconds when the address was first seen, or
	// InfiniteLifetime for a permanent address.
	ValidLft int `json:"valid_lft,omitempty"`
}

// A VRRPWatch monitors a host's outgoing frames and its addresses. It records the adverts that the
// host sends, including those that injected loss then drops, and when the host holds each of the
// watched addresses.
type VRRPWatch struct {
	host       *Host
	capture    *Capture
	addrEvents *os.File // netlink socket for address notifications
	cancel     chan struct{}
	wg         sync.WaitGroup
	once       sync.Once

	mu          sync.Mutex
	adverts     []Advert
	addrChanges []AddressChange
	err         error
}

// StartVRRPWatch starts watching the host's adverts and the given addresses. The watch runs until
// it or the lab is closed.
func (h *Host) StartVRRPWatch(addrs ...netip.Addr) (*VRRPWatch, error) {
	w := &VRRPWatch{host: h, cancel: make(chan struct{})}
	filter, err := vrrpFilter()
	if err != nil {
		return nil, err
	}
	if w.capture, err = h.Capture(filter, w.recordAdvert); err != nil {
		return nil, err
	}
	err = h.Do(func() error {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
		if err != nil {
			return err
		}
		w.addrEvents = os.NewFile(uintptr(fd), "netlink")
		return unix.Bind(fd, &unix.SockaddrNetlink{
			Family: unix.AF_NETLINK,
			Groups: unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR,
		})
	})
	h.lab.onClose(w.Close)
	if err != nil {
		return nil, fmt.Errorf("subscribe to the address changes of %s: %w", h.Name, err)
	}
	w.wg.Go(func() { w.setErr(w.trackAddresses(addrs)) })
	return w, nil
}

const (
	protoVRRP   = 112
	etherHeader = 14
)

// vrrpFilter returns a filter that accepts IP protocol 112, in IPv4 and in IPv6 without extension
// headers.
func vrrpFilter() ([]bpf.RawInstruction, error) {
	prog, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: 12, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IP, SkipTrue: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IPV6, SkipTrue: 3},
		bpf.RetConstant{Val: 0},
		bpf.LoadAbsolute{Off: etherHeader + 9, Size: 1},
		bpf.Jump{Skip: 1},
		bpf.LoadAbsolute{Off: etherHeader + 6, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: protoVRRP, SkipFalse: 1},
		bpf.RetConstant{Val: 1 << 16},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return nil, fmt.Errorf("assemble the packet filter for VRRP: %w", err)
	}
	return prog, nil
}

// Close stops the watch. The records remain available. Close is idempotent.
func (w *VRRPWatch) Close() {
	w.once.Do(func() {
		close(w.cancel)
		w.capture.Close()
		_ = w.addrEvents.Close() // stops trackAddresses
		w.wg.Wait()
	})
}

// Adverts returns the adverts sent in [from, to].
func (w *VRRPWatch) Adverts(from, to Instant) []Advert {
	w.capture.CatchUp(min(to, Now()))
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.adverts), func(a Advert) bool { return a.At < from || a.At > to })
}

// AddressChanges returns all address changes recorded so far.
func (w *VRRPWatch) AddressChanges() []AddressChange {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.addrChanges)
}

// WasActive reports whether the host sent an advert or held a watched address in [from, to]. For a
// router that should have stayed in the Backup state, true means that it left that state.
func (w *VRRPWatch) WasActive(from, to Instant) bool {
	if len(w.Adverts(from, to)) > 0 {
		return true
	}
	held := map[netip.Addr]bool{}
	for _, c := range w.AddressChanges() {
		if c.At > to {
			break
		}
		if c.At >= from && (c.Held || held[c.Addr]) {
			return true
		}
		held[c.Addr] = c.Held
	}
	for _, h := range held {
		if h {
			return true
		}
	}
	return false
}

// Err returns the error that stopped the watch or its capture, if any.
func (w *VRRPWatch) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return errors.Join(w.err, w.capture.Err())
}

func (w *VRRPWatch) setErr(err error) {
	select {
	case <-w.cancel:
		return
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = fmt.Errorf("watch of %s: %w", w.host.Name, err)
	}
}

func (w *VRRPWatch) recordAdvert(frame []byte, at Instant) {
	a, ok := parseAdvert(frame)
	if !ok {
		return
	}
	a.Host = w.host.Name
	a.At = at
	w.mu.Lock()
	defer w.mu.Unlock()
	w.adverts = append(w.adverts, a)
}

// parseAdvert extracts the fields of Advert from a frame. It does not validate the rest of the
// packet.
func parseAdvert(frame []byte) (Advert, bool) {
	if len(frame) < etherHeader {
		return Advert{}, false
	}
	ip := frame[etherHeader:]
	var a Advert
	var vrrp []byte
	switch binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_IP:
		if len(ip) < 20 || len(ip) < int(ip[0]&15)*4 {
			return Advert{}, false
		}
		a.Source = netip.AddrFrom4([4]byte(ip[12:16]))
		vrrp = ip[int(ip[0]&15)*4:]
	case unix.ETH_P_IPV6:
		if len(ip) < ipv6Header {
			return Advert{}, false
		}
		a.Source = netip.AddrFrom16([16]byte(ip[8:24]))
		vrrp = ip[ipv6Header:]
	}
	if len(vrrp) < 8 {
		return Advert{}, false
	}
	a.Version = int(vrrp[0] >> 4)
	a.VRID = int(vrrp[1])
	a.Priority = int(vrrp[2])
	return a, true
}

// trackAddresses rereads the host's addresses after every netlink notification and records the
// changes. It returns the error that stopped it.
func (w *VRRPWatch) trackAddresses(addrs []netip.Addr) error {
	held := map[netip.Addr]bool{}
	for {
		list, err := w.host.Addresses()
		at := Now()
		if err != nil {
			return err
		}
		for _, addr := range addrs {
			i := slices.IndexFunc(list, func(a Address) bool { return a.Prefix.Addr() == addr })
			if (i >= 0) == held[addr] {
				continue
			}
			held[addr] = i >= 0
			change := AddressChange{Host: w.host.Name, Addr: addr, At: at, Held: i >= 0}
			if i >= 0 {
				change.ValidLft = list[i].ValidLft
			}
			w.mu.Lock()
			w.addrChanges = append(w.addrChanges, change)
			w.mu.Unlock()
		}
		// ENOBUFS means lost notifications, which also calls for a reread.
		if _, err := w.addrEvents.Read(make([]byte, 1)); err != nil && !errors.Is(err, unix.ENOBUFS) {
			return err
		}
	}
}
