package checksum

import "testing"

// TestChecksum uses the example from RFC 1071, section 3, and a variant of odd length.
func TestChecksum(t *testing.T) {
	words := []byte{0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7}
	if got := Sum(0).Add(words).Checksum(); got != ^uint16(0xddf2) {
		t.Errorf("Checksum() of the RFC 1071 example = %04x, want %04x", got, ^uint16(0xddf2))
	}
	if got := Sum(0).Add(words[:7]).Checksum(); got != ^uint16(0xdcfb) {
		t.Errorf("Checksum() of the example's first seven bytes = %04x, want %04x", got, ^uint16(0xdcfb))
	}
	if got := Sum(0xddf2).Add([]byte{0x22, 0x0d}).Checksum(); got != 0 {
		t.Errorf("Checksum() of data that includes its correct checksum = %04x, want 0", got)
	}
}
