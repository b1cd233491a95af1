package checksum

import "testing"

// TestChecksum uses the example from RFC 1071, section 3, and a variant of odd length.
func TestChecksum(t *testing.T) {
	words := []byte{0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7}
	if got := Sum(0).Add(words).Checksum(); got != ^uint16(0xddf2) {
		t.Errorf("checksum = %04x", got)
	}
	if got := Sum(0).Add(words[:7]).Checksum(); got != ^uint16(0xdcfb) {
		t.Errorf("checksum of seven bytes = %04x", got)
	}
	if got := Sum(0xddf2).Add([]byte{0x22, 0x0d}).Checksum(); got != 0 {
		t.Errorf("with the checksum among the words it is %04x", got)
	}
}
