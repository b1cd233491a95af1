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
const lookedFor = 10 * time.Second

// Settings finds the settings of this host by which clients get no answer from it. Its zero value is ready to use.
type Settings struct {
	mu       sync.Mutex
	at       time.Time
	revision uint64
	found    []core.SettingStatus
}

// settingsFor returns them for the groups of a document.
func settingsFor(doc fsm.Document, k *kernel.Kernel) []core.SettingStatus {
	return diagnose.Settings(&doctor.Facts{Devices: collect.Describe(collect.Uses(doc, collect.Look(k)), nil)})
}

// Of returns them for the groups of this node's document.
func (s *Settings) Of(n *Node) []core.SettingStatus {
	if n.Config.Role == fsm.Witness || n.Config.Election == config.ElectVRRP {
		return nil
	}
	doc := n.Document()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at.IsZero() || time.Since(s.at) >= lookedFor || s.revision != doc.Revision {
		s.at, s.revision = time.Now(), doc.Revision
		s.found = settingsFor(doc, n.Kernel)
	}
	return s.found
}
