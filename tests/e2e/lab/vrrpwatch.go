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

// An Advert is one VRRP advertisement (RFC 9568, section 5), as a host sent it.
type Advert struct {
	Host     string     `json:"host"`
	At       Instant    `json:"at"`
	Source   netip.Addr `json:"source"`
	Version  int        `json:"version"`
	VRID     int        `json:"vrid"`
	Priority int        `json:"priority"`
}

// A Holding is one observation that a host got (Held) or lost an address.
type AddressChange struct {
	Host string     `json:"host"`
	Addr netip.Addr `json:"addr"`
	At   Instant    `json:"at"`
	Held bool       `json:"held"`
	// ValidLft is the lifetime seen first, in seconds; Forever when without end.
	ValidLft int `json:"valid_lft,omitempty"`
}

// A VRRPWatch stands at a host's switch port and at its address list: it records what
// adverts the host sends, also those that a cut swallows, and when it holds which of
// the watched addresses.
type VRRPWatch struct {
	host       *Host
	capture    *Capture
	addrEvents *os.File // where the kernel tells that an address has come or gone
	cancel     chan struct{}
	wg         sync.WaitGroup
	once       sync.Once

	mu          sync.Mutex
	adverts     []Advert
	addrChanges []AddressChange
	err         error
}

// Watch starts a watch of the host for the given addresses. It ends with Close of the
// watch or of the lab.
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
		return unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR})
	})
	h.lab.onClose(w.Close)
	if err != nil {
		return nil, fmt.Errorf("follow the addresses of %s: %w", h.Name, err)
	}
	w.wg.Go(func() { w.setErr(w.trackAddresses(addrs)) })
	return w, nil
}

const (
	protoVRRP   = 112
	etherHeader = 14
)

// vrrpFilter lets IP protocol 112 pass, in IPv4 and directly in IPv6.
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

// Close ends the watch; its records stay. It may be called again.
func (w *VRRPWatch) Close() {
	w.once.Do(func() {
		close(w.cancel)
		w.capture.Close()
		_ = w.addrEvents.Close() // ends follow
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

// Holdings returns all changes so far.
func (w *VRRPWatch) AddressChanges() []AddressChange {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.addrChanges)
}

// Acted says whether in [from, to] the host sent an advert or held a watched address:
// for a router that should have been Backup throughout, it left that state.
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

// Err returns what went wrong in the watch itself, if anything.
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
	a.Host, a.At = w.host.Name, at
	w.mu.Lock()
	defer w.mu.Unlock()
	w.adverts = append(w.adverts, a)
}

// parseAdvert reads as much as the judge needs, and is no judge of the rest.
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
	a.Version, a.VRID, a.Priority = int(vrrp[0]>>4), int(vrrp[1]), int(vrrp[2])
	return a, true
}

// follow looks at the host's addresses whenever they have changed, and returns why it cannot go on.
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
		if _, err := w.addrEvents.Read(make([]byte, 1)); err != nil && !errors.Is(err, unix.ENOBUFS) { // too many changes are a change too
			return err
		}
	}
}
