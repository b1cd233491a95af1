package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestRestartCheckerLoadsOnlyAfterChange(t *testing.T) {
	path := filepath.Join(t.TempDir(), "quorate.yaml")
	text := "cluster: c\nnode: n1\nelection: vrrp\nvips: {web: {addresses: [10.0.0.200/24], vrrp: {id: 1}}}\n"
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	cfg := must.Get(config.Parse(path, []byte(text)))(t)
	loads := 0
	var loadErr error
	c := newRestartChecker(cfg, func() (*config.Config, error) {
		loads++
		return cfg, loadErr
	})
	now := time.Now()
	if p := c.examine(now); p != nil || loads != 0 {
		t.Errorf("examine() of unchanged files = %+v after %d loads, want nil after none", p, loads)
	}

	loadErr = errors.New("unexpected end of file")
	must.Do(t, os.WriteFile(path, []byte(text[:9]), 0o600))
	if p := c.examine(now); p == nil || !p.Unsettled {
		t.Errorf("examine() while the file is being saved = %+v, want an unsettled problem", p)
	}
	if p := c.examine(now.Add(fileSettleTime)); p == nil || p.Unsettled || loads != 1 {
		t.Errorf("examine() %v later = %+v after %d loads, want a settled problem after one", fileSettleTime, p, loads)
	}

	loadErr = nil // the cause was outside the file
	if p := c.examine(now.Add(loadRetryInterval)); p != nil {
		t.Errorf("examine() once the unchanged file loads again = %+v, want nil", p)
	}
}
