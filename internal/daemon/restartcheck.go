package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// restartCheckInterval is how often the files are examined. A request for the status does so too, so
	// that `quorate status --wait` notices an edit that was made just before.
	restartCheckInterval = 5 * time.Second
	// minRestartCheckPause limits how often requests can cause that.
	minRestartCheckPause = 500 * time.Millisecond
	// fileSettleTime is how long faulty files must stay unchanged before the status warns. An editor or a
	// configuration tool passes through invalid states, and replaces a certificate and its key separately.
	fileSettleTime = 3 * time.Second
	// loadRetryInterval is how often an unchanged file that has failed to load is loaded again. The cause can
	// be outside the file, such as a node address that was missing for a moment.
	loadRetryInterval = 10 * time.Second
)

// A restartChecker keeps checking that the daemon could start again from what is on the disk, as the same
// member. The result appears in the status, and affects neither the vote nor placement.
type restartChecker struct {
	load func() (*config.Config, error) // see Options.Load
	// checkMember returns what would keep a node with the given configuration from resuming as this member,
	// or nil. It is called for each examination, and told whether the files have changed since the last call.
	// It is nil with election: vrrp.
	checkMember func(file *config.Config, changed bool) *nodestatus.RestartProblem
	address     netip.AddrPort // with which the daemon runs
	wake        syncx.Signal
	problem     atomic.Pointer[nodestatus.RestartProblem]

	// Only the goroutine that examines the files uses the fields below.
	file      *config.Config // the last valid configuration
	stamps    []fileStamp    // of the files that it names
	changedAt time.Time      // when those last changed
	loadErr   error
	loadedAt  time.Time
}

// newRestartChecker returns a checker for a daemon that has just started with cfg.
func newRestartChecker(cfg *config.Config, load func() (*config.Config, error)) *restartChecker {
	return &restartChecker{load: load, address: cfg.Address, wake: syncx.NewSignal(), file: cfg, stamps: stampFiles(cfg)}
}

// A fileStamp differs after each change of a file's content, permissions or identity. It is zero if the
// file is missing.
type fileStamp struct {
	device, inode uint64
	size          int64
	changed       unix.Timespec
}

// stampFiles returns the stamps of the configuration file, and of the key and TLS files that it names.
func stampFiles(cfg *config.Config) []fileStamp {
	paths := []string{cfg.Path(), cfg.KeyFile}
	if cfg.TLS != nil {
		paths = append(paths, cfg.TLS.CA, cfg.TLS.Cert, cfg.TLS.Key)
	}
	return slicesx.Map(paths, func(path string) fileStamp {
		var stat unix.Stat_t
		if err := unix.Stat(path, &stat); err != nil {
			return fileStamp{}
		}
		return fileStamp{stat.Dev, stat.Ino, stat.Size, stat.Ctim}
	})
}

// run starts the examinations. It does not wait for them to end, because a hung file system must not keep
// the daemon from exiting.
func (c *restartChecker) run(ctx context.Context) error {
	if info, err := os.Stat(c.file.Path()); err == nil && !info.Mode().IsRegular() {
		return nil // a pipe cannot be read again
	}
	go func() {
		for syncx.Sleep(ctx, minRestartCheckPause) {
			select {
			case <-c.wake:
			case <-time.After(syncx.AlignedDelay(restartCheckInterval)):
			case <-ctx.Done():
				return
			}
			c.problem.Store(c.examine(time.Now()))
		}
	}()
	return nil
}

// examine returns what would keep the daemon from starting, or nil.
func (c *restartChecker) examine(now time.Time) *nodestatus.RestartProblem {
	stamps := stampFiles(c.file)
	changed := !slices.Equal(stamps, c.stamps)
	if changed {
		c.changedAt = now
	}
	// Parsing the largest configuration takes seconds, so a new certificate must not cause that.
	needsLoad := stamps[0] != c.stamps[0] || c.loadErr != nil && now.Sub(c.loadedAt) >= loadRetryInterval
	c.stamps = stamps
	if needsLoad {
		c.loadFile(now)
	}
	var p *nodestatus.RestartProblem
	switch {
	case c.loadErr != nil:
		p = invalidFileProblem(c.file.Path(), c.loadErr)
	case c.checkMember != nil:
		p = c.checkMember(c.file, changed || needsLoad)
	}
	if p != nil {
		p.Unsettled = now.Sub(c.changedAt) < fileSettleTime
	}
	return p
}

func (c *restartChecker) loadFile(now time.Time) {
	var file *config.Config
	file, c.loadErr = c.load()
	c.loadedAt = now
	if config.LacksOnlyNodeAddress(file, c.loadErr) && file.AllowsAddress(c.address) {
		c.loadErr = nil // the daemon would wait for the address, and another finding reports its absence
		file.Address = c.address
	}
	if c.loadErr != nil {
		return
	}
	c.file = file
	// The file can name other key files now. Its own stamp must predate the load, or an edit could be missed.
	c.stamps = append(c.stamps[:1], stampFiles(file)[1:]...)
}

func invalidFileProblem(path string, err error) *nodestatus.RestartProblem {
	if all, ok := errors.AsType[config.Errors](err); ok {
		err = all[0]
	}
	return &nodestatus.RestartProblem{
		Cause:  "its configuration file is invalid on that host",
		Detail: err.Error(),
		Repair: fmt.Sprintf("correct the file until `quorate check %s` passes", path),
	}
}

// describe adds the result of the last examination to s, and requests the next one.
func (c *restartChecker) describe(s *nodestatus.Status) {
	s.RestartProblem = c.problem.Load()
	c.wake.Notify()
}
