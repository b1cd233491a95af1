package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"
)

// An ARPScan records when a new owner first replied for each of many IPv4 addresses.
type ARPScan struct {
	Started    Instant // when the scan began
	FirstReply map[netip.Addr]Instant
}

// Span returns the times of the earliest and the latest reply.
func (s ARPScan) Span() (first, last Instant) {
	for _, at := range s.FirstReply {
		if first == 0 || at < first {
			first = at
		}
		last = max(last, at)
	}
	return first, last
}

// A scan sends scanBatchSize requests every scanInterval. With 1,000 addresses, each is requested
// every 100 ms at first, and more often as fewer remain.
const (
	scanBatchSize = 10
	scanInterval  = time.Millisecond
)

// ScanARP sends ARP requests for addrs in rotation until each address has a reply from a MAC
// address other than ignore. If ignore is zero, a reply from any host counts. If ctx is cancelled
// first, ScanARP returns the partial result and an error that describes the missing addresses.
func (h *Host) ScanARP(ctx context.Context, addrs []netip.Addr, ignore MAC) (ARPScan, error) {
	scan := ARPScan{FirstReply: make(map[netip.Addr]Instant, len(addrs))}
	frames, err := h.buildScanRequests(addrs)
	if err != nil {
		return scan, err
	}
	var conn *packet.Conn
	err = h.Do(func() (err error) {
		conn, err = packet.Listen(h.ifi, packet.Raw, unix.ETH_P_ARP, nil)
		return err
	})
	if err != nil {
		return scan, fmt.Errorf("open the ARP scan's socket on %s: %w", h.Name, err)
	}
	read, err := newFrameReader(conn)
	if err != nil {
		return scan, errors.Join(fmt.Errorf("prepare the ARP scan's socket on %s: %w", h.Name, err), conn.Close())
	}
	tuneRuntime(1)
	defer tuneRuntime(-1)

	var mu sync.Mutex
	var reader sync.WaitGroup
	reader.Go(func() {
		_ = read.forEach(func(frame []byte, at Instant) { // Returns when the socket is closed below
			var f ethernet.Frame
			var pkt arp.Packet
			if f.UnmarshalBinary(frame) != nil || pkt.UnmarshalBinary(f.Payload) != nil ||
				pkt.Operation != arp.OperationReply {
				return
			}
			if mac := toMAC(pkt.SenderHardwareAddr); mac == ignore || mac == h.MAC ||
				toMAC(pkt.TargetHardwareAddr) != h.MAC {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if _, had := scan.FirstReply[pkt.SenderIP]; !had && frames[pkt.SenderIP] != nil {
				scan.FirstReply[pkt.SenderIP] = at
			}
		})
	})
	missing := func(a netip.Addr) bool {
		mu.Lock()
		defer mu.Unlock()
		return scan.FirstReply[a] == 0
	}
	scan.Started = Now()
	done := make(chan error, 1)
	go func() { done <- sendScanRequests(ctx, read.raw.Control, addrs, frames, missing) }()
	err = <-done
	_ = conn.Close()
	reader.Wait()
	return scan, err
}

func (h *Host) buildScanRequests(addrs []netip.Addr) (map[netip.Addr][]byte, error) {
	frames := make(map[netip.Addr][]byte, len(addrs))
	for _, a := range addrs {
		pkt, err := arp.NewPacket(arp.OperationRequest, h.MAC[:], h.IPv4, make(net.HardwareAddr, 6), a)
		if err != nil {
			return nil, fmt.Errorf("build ARP request for %s: %w", a, err)
		}
		body, err := pkt.MarshalBinary()
		if err != nil {
			return nil, fmt.Errorf("encode ARP request for %s: %w", a, err)
		}
		f := ethernet.Frame{
			Destination: ethernet.Broadcast,
			Source:      h.MAC[:],
			EtherType:   ethernet.EtherTypeARP,
			Payload:     body,
		}
		if frames[a], err = f.MarshalBinary(); err != nil {
			return nil, fmt.Errorf("encode frame for %s: %w", a, err)
		}
	}
	return frames, nil
}

// sendScanRequests sends the requests of a scan from a dedicated high-priority thread, as [Probe]
// does.
func sendScanRequests(
	ctx context.Context,
	control func(func(uintptr)) error,
	addrs []netip.Addr,
	frames map[netip.Addr][]byte,
	missing func(netip.Addr) bool,
) (err error) {
	// Never unlocked, so that no other goroutine inherits the thread's priority.
	runtime.LockOSThread()
	prioritizeThread()
	cerr := control(func(fd uintptr) {
		pending := append([]netip.Addr(nil), addrs...)
		for next := 0; ; {
			for range min(scanBatchSize, len(pending)) {
				next %= len(pending)
				if !missing(pending[next]) {
					pending = append(pending[:next], pending[next+1:]...)
					if len(pending) == 0 {
						return
					}
					continue
				}
				if errno := sendRaw(fd, frames[pending[next]]); errno != 0 && !isLinkDown(errno) {
					err = fmt.Errorf("send an ARP request for %s: %w", pending[next], errno)
					return
				}
				next++
			}
			if ctx.Err() != nil {
				err = fmt.Errorf("no ARP reply for %d of %d addresses, including %s: %w",
					len(pending), len(addrs), pending[0], context.Cause(ctx))
				return
			}
			sleepUntil(sendSchedule{period: scanInterval}.next())
		}
	})
	return errors.Join(cerr, err)
}
