package pool

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestPools(t *testing.T) {
	var p List
	for _, text := range []string{"10.0.0.8/29,10.0.1.1-10.0.1.2", "2001:db8::/126", "public=203.0.113.7"} {
		must.Do(t, p.Set(text))
	}
	public := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "public"}}
	public.Annotations = map[string]string{"quorate/pool": "public"}
	for text, want := range map[string][2]bool{
		"10.0.0.8":    {},
		"10.0.0.9":    {true},
		"10.0.0.14":   {true},
		"10.0.0.15":   {},
		"10.0.1.2":    {true},
		"10.0.1.3":    {},
		"2001:db8::":  {},
		"2001:db8::3": {true},
		"203.0.113.7": {true, true},
	} {
		for i, s := range []*corev1.Service{{ObjectMeta: metav1.ObjectMeta{Name: "any"}}, public} {
			if got := p.FindContaining(s, netip.MustParseAddr(text)) != nil; got != want[i] {
				t.Errorf("FindContaining(Service %s, %s) found a pool = %t, want %t", s.Name, text, got, want[i])
			}
		}
	}
	for _, bad := range []string{
		"", "10.0.0.0/33", "10.0.0.9-10.0.0.1", "10.0.0.1-2001:db8::1", "web", "a=", "10.0.0.1,",
	} {
		if err := new(List).Set(bad); err == nil || !strings.Contains(err.Error(), "such as 10.0.0.192/28") {
			t.Errorf("Set(%q) = %v, want an error with an example of a valid range", bad, err)
		}
	}
}

func TestPoolSize(t *testing.T) {
	for _, tt := range []struct {
		ranges     string
		avoidBuggy bool
		want       int64
	}{
		{"10.0.0.0/23", false, 512},
		{"10.0.0.0/23", true, 508},
		{"10.0.0.255-10.0.1.1", true, 1},
		{"10.0.0.5-10.0.0.20,10.0.0.1-10.0.0.10,10.0.0.7", false, 20},
		{"2001:db8::/120", false, 0},
		{"0.0.0.0/0", false, 1 << 32},
	} {
		p := &Pool{ranges: must.Get(parseRanges(strings.Split(tt.ranges, ","), false))(t), avoidBuggyIPs: tt.avoidBuggy}
		if got := p.Size(true); got != tt.want {
			t.Errorf("IPv4 size of the pool %s with avoidBuggyIPs = %t is %d, want %d",
				tt.ranges, tt.avoidBuggy, got, tt.want)
		}
	}
}
