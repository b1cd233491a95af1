package collect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A deviceSurvey is the part of a survey on one device.
type deviceSurvey struct {
	Survey
	device doctor.Device
	mac    net.HardwareAddr
	out    *results
	begun  time.Time
}

// unlooked notes why a check could not be made on this device.
func (s *deviceSurvey) unlooked(id, format string, args ...any) {
	s.out.unlooked(id, s.device.Name, fmt.Sprintf(format, args...))
}

// run listens until ctx ends, and sends its test packets in the meantime.
func (s *deviceSurvey) run(ctx context.Context) {
	conns, err := s.listen()
	defer func() {
		for _, c := range conns {
			_ = c.Close() // an error would change nothing now
		}
	}()
	if err != nil {
		s.unlooked("lan", "%v", err)
		return
	}
	planted := s.plant()
	defer s.harvest(planted)
	var readers sync.WaitGroup
	defer readers.Wait()
	for _, c := range conns {
		readers.Go(func() { s.read(ctx, c) })
	}
	s.send(ctx, conns[0])
}

// listen opens a socket for each kind of frame that the survey listens for. The first one also sends.
func (s *deviceSurvey) listen() (conns []kernel.Frames, err error) {
	d := kernel.LinkInfo{Index: s.device.Index, MTU: s.device.MTU, Name: s.device.Name, MAC: s.mac}
	for _, l := range []struct {
		protocol int
		filter   []bpf.Instruction
	}{{doctor.EtherType, nil}, {unix.ETH_P_ARP, nil}, {unix.ETH_P_IP, toGroup4}, {unix.ETH_P_IPV6, toGroup6}} {
		conn, err := kernel.Listen(d, l.protocol, l.filter)
		if err != nil {
			return conns, err
		}
		conns = append(conns, conn)
		if l.protocol == unix.ETH_P_IPV6 {
			// Answers about IPv6 addresses go to the group of all nodes, and a device where IPv6 is off is not in that group.
			if err := conn.JoinGroup(vipctl.AllNodesMAC()); err != nil {
				return conns, fmt.Errorf("listen to all nodes: %w", err)
			}
		}
	}
	return conns, nil
}

// toGroup4 is a filter for packets to 224.0.0.18.
var toGroup4 = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 14 + 16, Size: 4},
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0xe0000012, SkipFalse: 1},
	bpf.RetConstant{Val: 2048},
	bpf.RetConstant{Val: 0},
}

// toGroup6 is a filter for packets to groups of the link, such as ff02::12, and for ICMPv6, which has the Neighbor Advertisements.
var toGroup6 = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 14 + 24, Size: 4},
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0xff020000, SkipTrue: 2},
	bpf.LoadAbsolute{Off: 14 + 6, Size: 1},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_ICMPV6, SkipTrue: 1},
	bpf.RetConstant{Val: 2048},
	bpf.RetConstant{Val: 0},
}

// read takes the frames that arrive until ctx ends.
func (s *deviceSurvey) read(ctx context.Context, conn kernel.Frames) {
	err := conn.Hear(ctx, func(_ time.Time, frame []byte) error {
		s.take(frame)
		return nil
	})
	if err != nil {
		s.unlooked("lan", "listening ended: %v", err)
	}
}

func (s *deviceSurvey) take(frame []byte) {
	if t, ok := doctor.ParseFrame(frame); ok {
		if t.Nonce == s.Request.Nonce && t.From != s.Self {
			s.out.hear(s.device.Name, t)
		}
		return
	}
	addr, mac, ok := vipctl.ParseConflict(frame)
	if ok && mac.String() != s.mac.String() && slices.Contains(s.device.Serves, addr.String()) {
		s.out.claim(s.device.Name, addr, mac)
	}
}

func (s *deviceSurvey) tag(k doctor.Kind) doctor.Tag {
	return doctor.Tag{Kind: k, Nonce: s.Request.Nonce, From: s.Self, Index: uint32(s.device.Index)}
}

const questionRounds = 2 // in so many rounds the node asks who has each address

// send sends all test packets in each round.
func (s *deviceSurvey) send(ctx context.Context, conn kernel.Frames) {
	frames := s.frames()
	messages := s.messages()
	defer func() {
		for _, m := range messages {
			_ = m.conn.Close()
		}
	}()
	for i := range Rounds {
		if !syncx.After(ctx, time.Until(s.begun.Add(Round(s.Request.Measure, i)))) {
			return
		}
		for _, f := range frames {
			s.sendFrame(conn, f)
		}
		for _, m := range messages {
			_ = m.conn.SetDeadline(time.Now().Add(time.Second)) // so that a full queue holds nothing up for long
			if _, err := m.conn.WriteTo(s.tag(m.kind).Message(), m.to); err != nil {
				s.unlooked(m.check, "cannot be sent: %v", err)
			}
		}
		if i < questionRounds {
			s.ask(ctx, conn)
		}
	}
	<-ctx.Done()
}

func (s *deviceSurvey) sendFrame(conn kernel.Frames, frame []byte) {
	err := conn.Send([][]byte{frame})
	// ENOBUFS means that a queue is full, or that this host's own fence has dropped the frame.
	if err != nil && !errors.Is(err, unix.ENOBUFS) && !errors.Is(err, os.ErrDeadlineExceeded) {
		s.unlooked("lan", "a frame cannot be sent: %v", err)
	}
}

// frames returns the frames of a round: the tests, and the announcements of this node's test addresses.
func (s *deviceSurvey) frames() (out [][]byte) {
	out = append(out, s.tag(doctor.Broadcast).Frame(s.mac, 60), s.tag(doctor.Full).Frame(s.mac, 14+s.device.MTU))
	if s.device.VMAC {
		out = append(out, s.tag(doctor.Forged).Frame(doctor.ForgedMAC(s.Self), 60))
	}
	number := s.number()
	if number < 0 {
		return out
	}
	four, six := doctor.TestAddresses(s.Request.Nonce, number)
	add := func(f []byte, err error) {
		if err != nil {
			s.unlooked("garp", "%v", err)
			return
		}
		out = append(out, f)
	}
	if s.serves(netip.Addr.Is4) {
		add(vipctl.GratuitousARP(four, s.mac, vipctl.Request))
		add(vipctl.GratuitousARP(four, s.mac, vipctl.Reply))
	}
	if s.serves(netip.Addr.Is6) {
		add(vipctl.UnsolicitedNA(six, s.mac, false, vipctl.AllNodes))
	}
	return out
}

func (s *deviceSurvey) serves(family func(netip.Addr) bool) bool {
	return slices.ContainsFunc(s.device.Serves, func(text string) bool {
		a, err := netip.ParseAddr(text)
		return err == nil && family(a)
	})
}

const (
	maxQuestions = 256 // so many addresses of a device are asked about at most
	questionsPer = 4   // so many questions are sent in a millisecond
)

// ask asks who has each virtual address. It does so without changing the neighbour table of any host.
func (s *deviceSurvey) ask(ctx context.Context, conn kernel.Frames) {
	for i, text := range s.device.Serves {
		if i == maxQuestions {
			s.unlooked("duplicate-address", "only the first %d addresses were asked about", maxQuestions)
			return
		}
		addr, err := netip.ParseAddr(text)
		if err != nil {
			continue
		}
		question := vipctl.ProbeARP
		if addr.Is6() {
			question = vipctl.NeighborSolicitation
		}
		frame, err := question(addr, s.mac)
		if err != nil {
			s.unlooked("duplicate-address", "%v", err)
			continue
		}
		s.sendFrame(conn, frame)
		if i%questionsPer == questionsPer-1 && !syncx.After(ctx, time.Millisecond) {
			return
		}
	}
}
