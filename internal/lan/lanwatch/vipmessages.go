package lanwatch

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/lan"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/hello"
)

// This file has the messages that nodes exchange about VIPs and LANs that do not reply. They use
// the cluster network, so they also work on a LAN that drops hellos. A healthy cluster sends none.

const (
	// vipMessageMarker is the first byte of a vipMessage. These messages share a datagram type with
	// neighbour lists, which never start with zero.
	vipMessageMarker = 0
	// ownerReplyTimeout is how long a node waits for the owner to name its host addresses.
	ownerReplyTimeout = 500 * time.Millisecond
	// vipReportTTL is how long a peer's list of unanswered VIPs is valid. The peer repeats the list
	// after every round of probes.
	vipReportTTL = 10 * time.Second
	// maxHostAddrs limits the addresses in a hostAddrsReply, maxVIPReports the number of peers
	// whose reports are stored, and vipQueueLen the queued requests and replies.
	maxHostAddrs  = 4
	maxVIPReports = 64
	vipQueueLen   = 16
)

// A vipMessage is sent to all peers as vipMessageMarker followed by JSON. One field is set.
type vipMessage struct {
	// Request asks the node that holds this VIP for its host addresses on the VIP's LAN.
	Request netip.Addr        `json:"request,omitzero"`
	Reply   *hostAddrsReply   `json:"reply,omitempty"`
	Report  *vipReport        `json:"report,omitempty"`
	LANs    *lan.BurstReports `json:"lans,omitempty"`
}

// A hostAddrsReply lists the owner's own addresses on the interface of a VIP, in the VIP's address
// family. The list is empty if the owner has none.
type hostAddrsReply struct {
	VIP   netip.Addr     `json:"vip"`
	Addrs []netip.Prefix `json:"addrs"`
}

// A vipReport lists the VIPs that do not reply to a node's probes. It replaces the node's previous
// report.
type vipReport struct {
	Node       string          `json:"node"`
	Unanswered []unansweredVIP `json:"unanswered"`
	receivedAt election.Instant
}

// An unansweredVIP is a VIP and the assignment under which it did not reply.
type unansweredVIP struct {
	Addr  netip.Addr `json:"addr"`
	Epoch uint64     `json:"epoch"`
}

// A vipInbox holds the messages received from peers.
type vipInbox struct {
	requests     chan netip.Addr
	replies      chan hostAddrsReply
	burstReports chan lan.BurstReports

	mu      sync.Mutex
	reports map[string]vipReport // by node name
}

func newVIPInbox() *vipInbox {
	return &vipInbox{
		requests:     make(chan netip.Addr, vipQueueLen),
		replies:      make(chan hostAddrsReply, vipQueueLen),
		burstReports: make(chan lan.BurstReports, suspectQueueLen),
		reports:      map[string]vipReport{},
	}
}

// receive stores the JSON-encoded vipMessage in body. It never blocks: if a queue is full, the
// message is dropped, and the next round of probes repeats it.
func (in *vipInbox) receive(now election.Instant, body []byte) error {
	var m vipMessage
	if err := json.Unmarshal(body, &m); err != nil {
		return fmt.Errorf("decode VIP probe message: %w", err)
	}
	switch {
	case m.Request.IsValid():
		trySend(in.requests, m.Request)
	case m.Reply != nil:
		m.Reply.Addrs = m.Reply.Addrs[:min(len(m.Reply.Addrs), maxHostAddrs)]
		trySend(in.replies, *m.Reply)
	case m.Report != nil:
		in.storeReport(now, *m.Report)
	case m.LANs != nil:
		trySend(in.burstReports, *m.LANs)
	}
	return nil
}

func trySend[T any](c chan<- T, v T) {
	select {
	case c <- v:
	default:
	}
}

func (in *vipInbox) storeReport(now election.Instant, r vipReport) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for node, old := range in.reports {
		if node == r.Node || now.Sub(old.receivedAt) > vipReportTTL {
			delete(in.reports, node)
		}
	}
	if len(r.Unanswered) > 0 && len(in.reports) < maxVIPReports {
		r.Unanswered = r.Unanswered[:min(len(r.Unanswered), hello.MaxUnreachableVIPs)]
		r.receivedAt = now
		in.reports[r.Node] = r
	}
}

// reporters returns the names of the peers that have recently reported each VIP as unanswered.
func (in *vipInbox) reporters(now election.Instant) map[unansweredVIP][]string {
	in.mu.Lock()
	defer in.mu.Unlock()
	out := map[unansweredVIP][]string{}
	for node, r := range in.reports {
		if now.Sub(r.receivedAt) > vipReportTTL {
			continue
		}
		for _, vip := range r.Unanswered {
			out[vip] = append(out[vip], node)
		}
	}
	return out
}

func (w *Watcher) sendVIPMessage(m vipMessage) {
	if w.sendToPeers == nil {
		return
	}
	body, _ := json.Marshal(m) // the message has no value that can fail to encode
	w.sendToPeers(append([]byte{vipMessageMarker}, body...))
}

// requestHostAddrs asks the owner of vip for its host addresses on the VIP's LAN. It returns nil if
// the owner has none or does not reply.
//
// The result must not be cached. An IPv6 probe is a duplicate address detection message, so it
// would make the owner give up an address that has become tentative again after a link flap.
func (w *Watcher) requestHostAddrs(ctx context.Context, vip netip.Addr) []netip.Prefix {
	for len(w.vipInbox.replies) > 0 { // discard replies to earlier requests and to other nodes
		<-w.vipInbox.replies
	}
	w.sendVIPMessage(vipMessage{Request: vip})
	ctx, cancel := context.WithTimeout(ctx, ownerReplyTimeout)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-w.vipInbox.replies:
			if r.VIP == vip {
				return r.Addrs
			}
		}
	}
}

// serveHostAddrs replies to requests about the VIPs that this host holds, until ctx is cancelled.
func (w *Watcher) serveHostAddrs(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case vip := <-w.vipInbox.requests:
			if addrs, held := w.hostAddrsNextTo(vip); held {
				w.sendVIPMessage(vipMessage{Reply: &hostAddrsReply{VIP: vip, Addrs: addrs}})
			}
		}
	}
}

// hostAddrsNextTo returns this host's own addresses on the interface that holds vip, in the same
// address family. Addresses in the VIP's subnet come first.
func (w *Watcher) hostAddrsNextTo(vip netip.Addr) (addrs []netip.Prefix, held bool) {
	var inSubnet, others []netip.Prefix
	for link, heldAddrs := range w.heldByLink() {
		if !slices.Contains(heldAddrs, vip) {
			continue
		}
		held = true
		vips := slicesx.Set(w.doc().Addrs())
		all, err := w.kernel.UsableAddrs(link)
		if err != nil && w.logLimit.Allow("addresses "+link) {
			w.log.Warn("failed to list the addresses of an interface", "link", link, "error", err)
		}
		for _, p := range all {
			switch {
			case p.Addr().Is4() != vip.Is4() || vips[p.Addr()]:
			case p.Contains(vip):
				inSubnet = append(inSubnet, p)
			default:
				others = append(others, p)
			}
		}
	}
	addrs = slices.Concat(inSubnet, others)
	return addrs[:min(len(addrs), maxHostAddrs)], held
}
