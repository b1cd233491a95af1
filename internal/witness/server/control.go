package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/unitfile"
)

// fileControl is the name of the Unix socket through which local commands reach the running
// witness.
const fileControl = "control"

// ListClusters returns the clusters of the witness that is running in dir, inactive ones first.
func ListClusters(ctx context.Context, dir string) ([]Cluster, error) {
	return controlRequest[[]Cluster](ctx, dir, http.MethodGet, "/v1/clusters")
}

// Forget makes the witness that is running in dir delete a cluster, identified by name or ID.
// Unless force is set, the cluster must be inactive.
func Forget(ctx context.Context, dir, nameOrID string, force bool) (Cluster, error) {
	return controlRequest[Cluster](ctx, dir, http.MethodDelete,
		"/v1/clusters/"+url.PathEscape(nameOrID)+"?force="+strconv.FormatBool(force))
}

// RenewToken makes the witness that is running in dir issue a new token, and returns it. Clusters
// that are already registered can keep using their old token.
func RenewToken(ctx context.Context, dir string) (token.Witness, error) {
	if _, err := controlRequest[struct{}](ctx, dir, http.MethodPost, "/v1/line"); err != nil {
		return token.Witness{}, err
	}
	return ReadToken(dir)
}

func controlRequest[T any](ctx context.Context, dir, method, path string) (T, error) {
	out, err := api.Request[T](ctx, filepath.Join(dir, fileControl), method, path)
	switch {
	case errors.Is(err, api.ErrNoDaemon):
		err = fmt.Errorf("no witness is running with --dir %s: start it first, because only a running witness knows "+
			"which clusters are still active", dir)
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("permission denied for --dir %s: run the command as root, or as the witness's user", dir)
	}
	return out, err
}

// listenControl opens the control socket and returns a function that serves it until ctx is done. A
// failure to open the socket is only logged, so that the clusters are still served.
func (s *Server) listenControl(ctx context.Context) func() error {
	l, err := api.ListenUnix(filepath.Join(s.opt.Dir, fileControl))
	if err != nil {
		s.opt.Log.Warn("`quorate witness list` and `quorate witness forget` cannot reach this witness", "error", err)
		return func() error { return nil }
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/clusters", s.handleList)
	mux.HandleFunc("GET /v1/disk-problem", func(out http.ResponseWriter, _ *http.Request) {
		writeJSONResponse(out, s.store.diskProblem(), nil)
	})
	mux.HandleFunc("GET /v1/unit", func(out http.ResponseWriter, _ *http.Request) {
		writeJSONResponse(out, unitfile.Own(), nil)
	})
	mux.HandleFunc("DELETE /v1/clusters/{which}", func(out http.ResponseWriter, req *http.Request) {
		c, err := s.forgetByName(req.PathValue("which"), req.FormValue("force") == "true")
		writeJSONResponse(out, c, err)
	})
	mux.HandleFunc("POST /v1/line", func(out http.ResponseWriter, _ *http.Request) {
		writeJSONResponse(out, struct{}{}, s.renewTicket())
	})
	return func() error { return api.Serve(ctx, l, mux, s.opt.Log) }
}

func (s *Server) handleList(out http.ResponseWriter, _ *http.Request) {
	writeJSONResponse(out, s.Clusters(), nil)
}

// writeJSONResponse writes body or err as JSON, in the format of the daemon's API.
func writeJSONResponse(out http.ResponseWriter, body any, err error) {
	out.Header().Set("Content-Type", "application/json")
	if err != nil {
		out.WriteHeader(http.StatusConflict)
		body = map[string]string{"error": err.Error()}
	}
	_ = json.NewEncoder(out).Encode(body) // the client may have disconnected
}

// forgetByName permanently deletes a cluster, identified by name or ID. Unless force is set, it
// refuses to delete an active cluster, which would register again within a minute if its token is
// still valid.
//
// If the cluster does return, createTenant gives the witness a new identity in it, so the deleted
// votes cannot be cast twice.
func (s *Server) forgetByName(nameOrID string, force bool) (Cluster, error) {
	c, err := findCluster(s.Clusters(), nameOrID)
	if err != nil {
		return c, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tenants[c.ID]
	uptime := time.Since(s.started)
	switch {
	case force || t == nil || t.ctx.Err() != nil:
	case !c.Silent:
		return c, fmt.Errorf("cluster %s is still active (last seen %s) and would register again within a minute: "+
			"first stop quorate on its hosts, or configure another witness there; --force resets the witness's "+
			"state for it, which requires both hosts to be up", c, c.LastHeard())
	case uptime < silenceTimeout:
		return c, fmt.Errorf("this witness has just started and does not know yet whether cluster %s is still active: retry in %d s",
			c, (silenceTimeout-uptime)/time.Second+1)
	}
	if err = s.deleteTenant(c.ID); err == nil {
		id := s.ident
		id.Known = slices.DeleteFunc(slices.Clone(id.Known), func(known fsm.ClusterID) bool { return known == c.ID })
		err = s.saveIdentity(id)
	}
	if err != nil {
		return c, fmt.Errorf("forget cluster %s: %w", c, err)
	}
	s.opt.Log.Info("forgot cluster on request", "cluster", c.Name, "id", c.ID.Short())
	return c, nil
}

// findCluster returns the one cluster whose name, short ID or full ID is nameOrID.
func findCluster(all []Cluster, nameOrID string) (found Cluster, err error) {
	var ids []string
	for _, c := range all {
		if nameOrID == c.Name || nameOrID == c.ID.Short() || nameOrID == c.ID.String() {
			found = c
			ids = append(ids, c.ID.Short())
		}
	}
	switch len(ids) {
	case 0:
		return found, errors.New("this witness serves no cluster with that name or id: see `quorate witness list`")
	case 1:
		return found, nil
	}
	return Cluster{}, fmt.Errorf("%d clusters are named %s: specify one by its id: %s",
		len(ids), nameOrID, strings.Join(ids, ", "))
}
