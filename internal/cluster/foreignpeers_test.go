package cluster

import (
	"testing"
	"time"
)

func TestListenDuration(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct{ lease, renew, want time.Duration }{
		{250 * ms, 62 * ms, time.Second},
		{3 * time.Second, 250 * ms, 3 * time.Second},
		{3 * time.Second, 500 * ms, 4 * time.Second},
		{3 * time.Second, 750 * ms, 6 * time.Second},
		{3 * time.Second, 1500 * ms, 6 * time.Second},
	} {
		if got := listenDuration(tt.lease, tt.renew); got != tt.want {
			t.Errorf("listenDuration(%v, %v) = %v, want %v", tt.lease, tt.renew, got, tt.want)
		}
	}
}
