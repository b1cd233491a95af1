package daemon

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

const (
	// keepalivedScanInterval is the minimum time between two searches for keepalived.
	keepalivedScanInterval = 5 * time.Second
	// A search reads the name of every process. After a slow search, the next one waits
	// keepalivedScanBackoff times as long, but at most maxKeepalivedScanInterval.
	keepalivedScanBackoff     = 100
	maxKeepalivedScanInterval = time.Minute
	// keepalivedScanWait is how long a status waits for a search, which reads files and so can hang.
	keepalivedScanWait = 200 * time.Millisecond
)

// A keepalivedFinder finds out whether a VIP that was added outside quorate comes from keepalived.
// It searches only while there is such a VIP. It is safe for concurrent use.
type keepalivedFinder struct {
	scan func() []netip.Addr // returns the VIPs of the keepalived processes on this host

	mu       sync.Mutex
	vips     []string  // the result of the last scan
	nextScan time.Time // the earliest start of the next scan
	scanning bool
}

// describe names keepalived in the problems about its VIPs. Deleting such an address does not help,
// because keepalived adds it again.
func (k *keepalivedFinder) describe(s *nodestatus.Status) {
	for i := range s.ProblemDetails {
		p := &s.ProblemDetails[i]
		if p.Code != nodestatus.CodeManualVIP || !slices.Contains(k.recentVIPs(), p.Address) {
			continue
		}
		p.Message = fmt.Sprintf("keepalived is running on this host and has added the VIP %s, so the fence blocks that "+
			"address and this node cannot hold its group. Remove the VIP from keepalived's configuration, or %s",
			p.Address, initsys.StopKeepalivedVRRP())
		s.Problems[i] = p.Message
	}
}

// recentVIPs returns the result of the last scan, after starting a new one if that is due.
func (k *keepalivedFinder) recentVIPs() []string {
	if done := k.startScan(); done != nil {
		select {
		case <-done:
		case <-time.After(keepalivedScanWait):
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.vips
}

// startScan starts a scan and returns a channel that is closed at its end, or nil if none is due.
func (k *keepalivedFinder) startScan() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.scanning || time.Now().Before(k.nextScan) {
		return nil
	}
	k.scanning = true
	done := make(chan struct{})
	go func() {
		defer close(done)
		start := time.Now()
		vips := humanize.Strings(k.scan())
		pause := min(keepalivedScanBackoff*time.Since(start), maxKeepalivedScanInterval)
		k.mu.Lock()
		defer k.mu.Unlock()
		k.vips = vips
		k.nextScan = time.Now().Add(max(pause, keepalivedScanInterval))
		k.scanning = false
	}()
	return done
}
