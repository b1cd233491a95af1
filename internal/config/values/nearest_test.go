package values

import (
	"strings"
	"testing"
)

func TestNearest(t *testing.T) {
	known := []string{"cluster", "node", "peers", "key_file", "data_dir", "vips"}
	tests := []struct{ key, want string }{
		{"clutser", "cluster"},
		{"key-file", "key_file"},
		{"KEY_FILE", "key_file"},
		{"peer", "peers"},
		{"keyfile", "key_file"},
		{"datadir", "data_dir"},
		{"colour", ""},
		{"x", ""},
		{"", ""},
		{strings.Repeat("a", 1000), ""},
	}
	for _, tt := range tests {
		if got, ok := Nearest(tt.key, known); got != tt.want || ok != (tt.want != "") {
			t.Errorf("Nearest(%q) = %q, %v, want %q", tt.key, got, ok, tt.want)
		}
	}
}

func TestSameHost(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		want bool
	}{
		{"N1", "n1", true},
		{"lb1", "lb1.example.com", true},
		{"lb1.example.com.", "lb1.example.com", true},
		{"n1.", "n1", true},
		{"lb1.example.com", "lb1.example.org", false},
		{"n1", "n2", false},
	} {
		if got := SameHost(tt.a, tt.b); got != tt.want {
			t.Errorf("SameHost(%q, %q) = %v, want %v", tt.a, tt.b, got, tt.want)
		}
	}
}
