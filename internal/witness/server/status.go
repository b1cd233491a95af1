package server

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/unitfile"
)

// A State says whether a witness is running, as far as a local command can tell.
type State string

const (
	StateRunning      State = "running"
	StateStopped      State = "stopped"
	StateUnresponsive State = "unresponsive"
	StateUnknown      State = "unknown" // the caller has no access to the witness's directory
)

// A Status describes the shared witness on this host.
type Status struct {
	// running, stopped, unresponsive, or unknown if the caller has no access to the data directory
	State   State  `json:"state"`
	Dir     string `json:"dir"`               // the data directory
	Address string `json:"address,omitempty"` // the host and port at which clusters reach the witness
	// Why the witness cannot store its votes, or may soon be unable to.
	DiskProblem string `json:"disk_problem,omitempty"`
	// The systemd unit that must be enabled, because the running witness would not start after a reboot.
	DisabledUnit string `json:"disabled_unit,omitempty"`
	// The registered clusters, unreachable ones first; absent unless the witness is running.
	Clusters []Cluster `json:"clusters,omitzero"`
}

// inspectTimeout is short enough for a container's health check, which may query a node as well.
const inspectTimeout = 3 * time.Second

// hasRunIn reports whether a witness has run in dir, which it assumes if the caller has no access to
// dir. The directory alone proves nothing, because the container image includes an empty one.
func hasRunIn(dir string) bool {
	// With systemd's DynamicUser, dir is a symbolic link into a directory that only root can enter.
	if _, err := os.Lstat(dir); err != nil {
		return false
	}
	_, err := os.Stat(filepath.Join(dir, fileIdentity))
	return err == nil || errors.Is(err, fs.ErrPermission)
}

// Inspect returns the status of the witness whose files are in dir, or nil if there is none.
func Inspect(ctx context.Context, dir string) *Status {
	if !hasRunIn(dir) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	st := &Status{Dir: dir}
	if id, err := readIdentity(dir); err == nil {
		st.Address = id.Advertise.String()
	}
	socket := filepath.Join(dir, fileControl)
	clusters, err := api.Request[[]Cluster](ctx, socket, http.MethodGet, "/v1/clusters")
	switch {
	case errors.Is(err, api.ErrNoDaemon):
		st.State = StateStopped
	case errors.Is(err, fs.ErrPermission):
		st.State = StateUnknown
	case err != nil:
		st.State = StateUnresponsive
	default:
		st.State = StateRunning
		st.Clusters = clusters
		// The witness has just replied, and the status is useful without these details.
		st.DiskProblem, _ = api.Request[string](ctx, socket, http.MethodGet, "/v1/disk-problem")
		unit, _ := api.Request[string](ctx, socket, http.MethodGet, "/v1/unit")
		if unit = cmp.Or(unit, unitfile.Witness); unitfile.IsDisabled(os.DirFS("/"), unit) {
			st.DisabledUnit = unit
		}
	}
	return st
}
