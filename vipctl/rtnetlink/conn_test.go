package rtnetlink

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// addAddress appends a request that adds an IPv4 address to an interface.
func addAddress(b *Batch, index uint32, p netip.Prefix, bits byte) {
	b.Add(unix.RTM_NEWADDR, unix.NLM_F_CREATE,
		binary.NativeEndian.AppendUint32([]byte{unix.AF_INET, bits, 0, 0}, index))
	b.Attr(unix.IFA_LOCAL, p.Addr().AsSlice())
	b.Attr(unix.IFA_ADDRESS, p.Addr().AsSlice())
}

// TestRepliesMatchRequests checks that each request gets its own result, although the kernel
// replies only to failures and to the last request of a chunk.
func TestRepliesMatchRequests(t *testing.T) {
	host := nstest.New(t)
	neighbour := nstest.New(t)
	nstest.Connect(t, host, "eth0", neighbour, "eth0")
	var c *Conn
	index := 0
	host.Run(t, func() (err error) {
		if c, err = Open(unix.NETLINK_ROUTE); err != nil {
			return err
		}
		index, err = c.Index("eth0")
		return err
	})
	defer c.Close()
	var b Batch
	var want []error
	p := netip.MustParsePrefix("10.0.0.1/32")
	for i := range 2*chunkSize + 7 {
		device := uint32(index)
		bits := byte(32)
		switch {
		case i%5 == 3:
			device = 9999
			want = append(want, unix.ENODEV)
		case i == chunkSize-1 || i == 2*chunkSize+6: // the last of a chunk
			bits = 33
			want = append(want, unix.EINVAL)
		default:
			want = append(want, nil)
		}
		addAddress(&b, device, p, bits)
		p = netip.PrefixFrom(p.Addr().Next(), 32)
	}
	for i, got := range c.Run(&b, false) {
		if !errors.Is(got, want[i]) || (got == nil) != (want[i] == nil) {
			t.Errorf("Run() result for request %d = %v, want %v", i, got, want[i])
		}
	}
	// Run the batch again, stopping after the first chunk with a failure.
	results := c.Run(&b, true)
	if !slices.ContainsFunc(results[:chunkSize], func(err error) bool { return errors.Is(err, unix.ENODEV) }) ||
		slices.ContainsFunc(results[chunkSize:], func(err error) bool { return !errors.Is(err, ErrNotSent) }) {
		t.Errorf("Run(stopOnError) = %v, want ENODEV within the first chunk and ErrNotSent for all later requests",
			results)
	}
	for _, name := range []string{"eth9", "", "a name that is too long"} {
		if index, err := c.Index(name); !errors.Is(err, unix.ENODEV) {
			t.Errorf("Index(%q) = %d, %v; want ENODEV", name, index, err)
		}
	}
}

// TestMalformedMessages checks that parsing truncated input stays within its bounds.
func TestMalformedMessages(t *testing.T) {
	var b Batch
	p := netip.MustParsePrefix("192.0.2.200/24")
	addAddress(&b, 3, p, 24)
	whole := b.buf
	for m := range messages(whole) {
		n := 0
		for kind, value := range Attributes(m.data[unix.SizeofIfAddrmsg:]) {
			n++
			if kind != unix.IFA_LOCAL && kind != unix.IFA_ADDRESS || !slices.Equal(value, p.Addr().AsSlice()) {
				t.Errorf("parsed attribute of type %d = %v, want IFA_LOCAL or IFA_ADDRESS with %v",
					kind, value, p.Addr())
			}
		}
		if m.kind != unix.RTM_NEWADDR || Uint32(m.data[4:]) != 3 || n != 2 {
			t.Errorf("parsed message = %+v with %d attributes, want RTM_NEWADDR for interface 3 with 2", m, n)
		}
	}
	for n := range whole { // truncate at every length
		for m := range messages(whole[:n]) {
			t.Errorf("messages(first %d of %d bytes) yielded %v, want nothing", n, len(whole), m)
		}
		for kind, value := range Attributes(whole[24:max(n, 24)]) {
			if len(value) > n {
				t.Errorf("Attributes() yielded type %d with %d bytes from a message cut to %d bytes, want no more than that",
					kind, len(value), n)
			}
		}
	}
}
