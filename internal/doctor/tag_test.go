package doctor

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

var testTag = Tag{Kind: Broadcast, Nonce: 1 << 60, From: fsm.InstanceID{1, 2, 3}, Index: 7, Asked: 1, Read: 2, Wall: 3}

// multicastFrame returns an Ethernet frame with an IP packet to the VRRP multicast group.
func multicastFrame(protocol byte, body []byte, ipv6 bool) []byte {
	if protocol == protocolUDP {
		body = append(make([]byte, udpHeaderLen), body...)
	}
	if ipv6 {
		head := make([]byte, 14+40)
		binary.BigEndian.PutUint16(head[12:], 0x86dd)
		head[14] = 0x60
		head[14+6] = protocol
		to := Group6.As16()
		copy(head[14+24:], to[:])
		return append(head, body...)
	}
	head := make([]byte, 14+24) // with an option
	binary.BigEndian.PutUint16(head[12:], 0x0800)
	head[14] = 0x46
	head[14+9] = protocol
	to := Group4.As4()
	copy(head[14+16:], to[:])
	return append(head, body...)
}

// TestTagWireFormat checks the bytes of a tag, because nodes of other versions read them too.
func TestTagWireFormat(t *testing.T) {
	const want = "quorate-doctor-1" +
		"\x01" + // Kind
		"\x10\x00\x00\x00\x00\x00\x00\x00" + // Nonce
		"\x01\x02\x03\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + // From
		"\x00\x00\x00\x07" + // Index
		"\x00\x00\x00\x00\x00\x00\x00\x01" + // Asked
		"\x00\x00\x00\x00\x00\x00\x00\x02" + // Read
		"\x00\x00\x00\x00\x00\x00\x00\x03" // Wall
	if got := string(testTag.Append(nil)); got != want {
		t.Errorf("Tag.Append() = %q, want %q", got, want)
	}
}

func TestFrames(t *testing.T) {
	for _, k := range []Kind{Broadcast, FullSize, Forged} {
		tag := testTag
		tag.Kind = k
		f := tag.Frame([]byte{2, 0, 0, 0, 0, 1}, 200)
		if got, ok := ParseFrame(f); !ok || got != tag || len(f) != 200 {
			t.Errorf("ParseFrame(%s frame of %d bytes) = %+v, %v; want %+v, true, and a frame of 200 bytes",
				k, len(f), got, ok, tag)
		}
	}
	for k, ipv6 := range map[Kind]bool{Multicast4: false, Protocol4: false, Multicast6: true, Protocol6: true} {
		tag := testTag
		tag.Kind = k
		protocol := byte(protocolUDP)
		if k == Protocol4 || k == Protocol6 {
			protocol = protocolVRRP
		}
		if got, ok := ParseFrame(multicastFrame(protocol, tag.Payload(), ipv6)); !ok || got != tag {
			t.Errorf("ParseFrame(%s packet) = %+v, %v; want %+v, true", k, got, ok, tag)
		}
		if got, ok := ParseFrame(multicastFrame(protocolUDP+protocolVRRP-protocol, tag.Payload(), ipv6)); ok {
			t.Errorf("ParseFrame(%s payload in the wrong IP protocol) = %+v, want it rejected", k, got)
		}
		if IsProtocolTest(tag.Payload()) != (protocol == protocolVRRP) {
			t.Errorf("IsProtocolTest(%s payload) = %t, want %t", k, protocol != protocolVRRP, protocol == protocolVRRP)
		}
	}
	advert := []byte{0x31, 51, 254, 1, 0, 100, 0, 0, 10, 0, 0, 200}
	if IsProtocolTest(advert) {
		t.Error("IsProtocolTest(real VRRP advert) = true, want false, or the advert would be ignored")
	}
	stray := multicastFrame(protocolVRRP, Tag{Kind: Protocol4}.Payload(), false)
	stray[14+16] = 10
	if _, ok := ParseFrame(stray); ok {
		t.Error("ParseFrame(test packet to a unicast address) succeeded, want it rejected")
	}
}

// TestProtocolTestIsNotAdvert checks that no router can take a test packet of protocol 112 for an
// advert.
func TestProtocolTestIsNotAdvert(t *testing.T) {
	b := Tag{Kind: Protocol4}.Payload()
	if version, kind := b[0]>>4, b[0]&15; version == 2 || version == 3 || kind == 1 || b[1] != 0 || TestTTL == 255 {
		t.Errorf("a test packet has VRRP version %d, type %d, VRID %d, TTL %d; want VRID 0 and the others invalid for an advert",
			version, kind, b[1], TestTTL)
	}
}

func TestTestAddresses(t *testing.T) {
	seen := map[netip.Addr]bool{}
	for nonce := range uint64(3) {
		for i := range MaxNodes {
			v4, v6 := TestAddresses(nonce, i)
			if seen[v4] || seen[v6] || !isDocumentationAddr(v4) || !netip.MustParsePrefix("3fff::/20").Contains(v6) ||
				!IsTestAddress(v4) || !IsTestAddress(v6) {
				t.Fatalf("TestAddresses(nonce %d, node %d) = %s, %s; want unique documentation addresses that IsTestAddress accepts",
					nonce, i, v4, v6)
			}
			seen[v4] = true
			seen[v6] = true
		}
	}
}

func TestIsTestAddress(t *testing.T) {
	for _, a := range []string{"192.0.2.99", "192.0.2.164", "10.0.0.100", "2001:db8::1", "fe80::1",
		"3fff:0:0:1:1:1:1:1"} {
		if IsTestAddress(netip.MustParseAddr(a)) {
			t.Errorf("IsTestAddress(%s) = true, want false", a)
		}
	}
}

func isDocumentationAddr(a netip.Addr) bool {
	for _, p := range []string{"192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"} {
		if netip.MustParsePrefix(p).Contains(a) {
			return true
		}
	}
	return false
}

func TestRequestValidate(t *testing.T) {
	good := Request{
		Nonce:    1,
		Duration: 2 * time.Second,
		Nodes:    []Peer{{Instance: fsm.InstanceID{1}.String(), Name: "n1", Address: "10.0.0.1:7950"}},
	}
	if err := good.Validate(); err != nil {
		t.Errorf("Validate(valid request) = %v, want nil", err)
	}
	for name, corrupt := range map[string]func(*Request){
		"no nonce":               func(r *Request) { r.Nonce = 0 },
		"too short a duration":   func(r *Request) { r.Duration = time.Second },
		"too long a duration":    func(r *Request) { r.Duration = time.Minute },
		"too many nodes":         func(r *Request) { r.Nodes = make([]Peer, MaxNodes+1) },
		"an invalid instance ID": func(r *Request) { r.Nodes = []Peer{{Instance: "x", Address: "10.0.0.1:7950"}} },
		"an invalid address":     func(r *Request) { r.Nodes = []Peer{{Instance: good.Nodes[0].Instance, Address: "n1"}} },
	} {
		r := good
		corrupt(&r)
		if r.Validate() == nil {
			t.Errorf("Validate(request with %s) = nil, want an error", name)
		}
	}
}

func FuzzParseFrame(f *testing.F) {
	f.Add(testTag.Frame([]byte{2, 0, 0, 0, 0, 1}, 60))
	f.Add(multicastFrame(protocolVRRP, Tag{Kind: Protocol4}.Payload(), false))
	f.Add(multicastFrame(protocolUDP, Tag{Kind: Multicast6}.Payload(), true))
	f.Fuzz(func(t *testing.T, b []byte) {
		tag, ok := ParseFrame(b)
		if ok && !bytes.Contains(b, tag.Append(nil)) {
			t.Fatalf("ParseFrame(%x) = %+v, want a tag whose encoding is part of the frame", b, tag)
		}
	})
}
