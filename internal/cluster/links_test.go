package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/witness"
)

func TestLinkStatusHasInnermostCause(t *testing.T) {
	dialErr := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ENETUNREACH)}
	for _, err := range []error{dialErr, fmt.Errorf("%w at 10.0.0.9:7950: %w", witness.ErrConnect, dialErr)} {
		if got, want := newLinkStatus(netip.AddrPort{}, err).Cause, "network is unreachable"; got != want {
			t.Errorf("newLinkStatus(%q).Cause = %q, want %q", err, got, want)
		}
	}
}

func TestLinkErrorIsOneShortLine(t *testing.T) {
	text := strings.Repeat("line\n\x1b[2J", 1000)
	for _, err := range []error{errors.New(text), &peerlink.RefusedError{Reason: peerlink.BadHello, Detail: text}} {
		l := newLinkStatus(netip.AddrPort{}, err)
		for _, got := range []string{l.Detail, l.Cause} {
			if utf8.RuneCountInString(got) > maxLinkErrorLen || strings.ContainsAny(got, "\n\x1b") {
				t.Errorf("the link status for a long %T has %q, want one line of at most %d runes", err, got, maxLinkErrorLen)
			}
		}
	}
}
