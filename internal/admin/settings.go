package admin

import (
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/vipctl/kernel"
)

// lookedFor is how long a look at the devices and their settings counts, because a monitor may ask for the status each second.
const settingsCacheTTL = 10 * time.Second

// Settings finds the settings of this host by which clients get no answer from it. Its zero value is ready to use.
type SettingsCache struct {
	mu       sync.Mutex
	cachedAt time.Time
	revision uint64
	problems []core.SettingStatus
}

// settingsFor returns them for the groups of a document.
func findBlockingSettings(doc fsm.Document, k *kernel.Kernel) []core.SettingStatus {
	return diagnose.BlockingSettings(&doctor.Facts{Interfaces: collect.DescribeInterfaces(collect.InterfaceUses(doc, collect.NewInterfaceResolver(k)), nil)})
}

// Of returns them for the groups of this node's document.
func (s *SettingsCache) Get(n *Node) []core.SettingStatus {
	if n.Config.Role == fsm.Witness || n.Config.Election == config.ElectVRRP {
		return nil
	}
	doc := n.Document()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cachedAt.IsZero() || time.Since(s.cachedAt) >= settingsCacheTTL || s.revision != doc.Revision {
		s.cachedAt, s.revision = time.Now(), doc.Revision
		s.problems = findBlockingSettings(doc, n.Kernel)
	}
	return s.problems
}
