package admin

import (
	"net/netip"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/traffic"
)

// settingsCacheTTL is how long the result of inspecting the interfaces and their settings is
// cached. A monitoring system may request the status every second.
const settingsCacheTTL = 10 * time.Second

// A SettingsCache finds and caches the host settings that would keep clients from reaching a VIP on
// this host. The zero value is ready to use.
type SettingsCache struct {
	mu       sync.Mutex
	cachedAt time.Time
	revision uint64
	problems []nodestatus.SettingStatus
}

// findBlockingSettings returns the host settings that would keep clients from reaching the VIPs in
// doc.
func findBlockingSettings(doc fsm.Document, k *kernel.Kernel) []nodestatus.SettingStatus {
	uses := collect.InterfaceUses(doc, collect.NewInterfaceResolver(k))
	return diagnose.BlockingSettings(&doctor.Facts{Interfaces: collect.DescribeInterfaces(k, uses, nil)})
}

// Get returns the settings of this host that would keep clients from reaching the VIPs in doc, the
// current cluster configuration. It returns nil on a witness.
func (s *SettingsCache) Get(cfg *config.Config, doc fsm.Document, k *kernel.Kernel) []nodestatus.SettingStatus {
	if cfg.Role == fsm.Witness {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cachedAt.IsZero() || time.Since(s.cachedAt) >= settingsCacheTTL || s.revision != doc.Revision {
		s.cachedAt = time.Now()
		s.revision = doc.Revision
		s.problems = findBlockingSettings(doc, k)
		s.problems = append(s.problems, findSourceNAT(cfg, doc, func(dst netip.AddrPort) netip.Addr {
			source, _ := traffic.TranslatedSource(k, cfg.Address, dst) // on an error, report nothing
			return source
		})...)
	}
	return s.problems
}
