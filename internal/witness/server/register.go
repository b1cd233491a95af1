package server

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/internal/witness/raftvoter"
)

// handleRegistration serves one registration connection.
func (s *Server) handleRegistration(conn net.Conn) {
	from := conn.RemoteAddr()
	err := witness.ServeRegistration(conn, s.key, func(req witness.RegisterRequest) witness.RegisterResponse {
		if req.Recovery != nil {
			resp, err := s.handleRecovery(*req.Recovery)
			if err != nil {
				return witness.RegisterResponse{Recovery: &resp, Error: err.Error()}
			}
			return witness.RegisterResponse{Recovery: &resp}
		}
		resp, err := s.register(req)
		if err != nil {
			if s.logLimit.Allow("register " + req.Name) {
				s.opt.Log.Warn("rejected cluster registration", "name", req.Name, "from", from, "error", err)
			}
			return witness.RegisterResponse{Error: err.Error(), HasOtherKey: errors.Is(err, witness.ErrOtherClusterKey)}
		}
		return resp
	})
	if err != nil {
		s.opt.Log.Debug("incomplete cluster registration", "from", from, "error", err)
	}
}

// register authenticates a registration and returns the witness's identity in that cluster. It
// creates a new identity if the cluster is unknown, its votes are lost, or it has rejected the
// current identity.
func (s *Server) register(req witness.RegisterRequest) (resp witness.RegisterResponse, err error) {
	keys, err := peerlink.ParseKeys([]byte(req.Keys))
	badName := req.Name == "" || len(req.Name) > peerlink.MaxClusterName || strings.ContainsAny(req.Name, "\n\r")
	if err != nil || req.Cluster.IsZero() || badName {
		return resp, errors.Join(errors.New("invalid registration request: install the same version on both sides"),
			err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// This needs no valid ticket, which a recovered cluster lacks if the token has been renewed.
	retryAfter, err := s.forgetPredecessors(req, keys)
	if err != nil {
		return resp, err
	}
	superseded := s.wasSuperseded(req)
	if subtle.ConstantTimeCompare(req.Ticket[:], s.ident.Ticket[:]) != 1 &&
		!slices.Contains(s.ident.Known, req.Cluster) {
		return resp, errors.New("the witness token is wrong or was renewed: copy the one that `quorate witness --token` prints")
	}
	t := s.tenants[req.Cluster]
	if t != nil {
		if err := t.authenticate(keys, req.PreviousKeys); err != nil {
			return resp, err
		}
	}
	// Restart a stopped tenant, since the cause may have been temporary.
	if t != nil && t.ctx.Err() != nil {
		// Restoring a backup with cp can make the key file world-readable, and loading rejects such
		// a file.
		_ = os.Chmod(filepath.Join(s.clusterDir(req.Cluster), fileKeys), 0o600)
		if t, err = s.startTenant(req.Cluster); err != nil && !errors.Is(err, errVotesLost) {
			return resp, fmt.Errorf("the witness cannot serve this cluster right now, but keeps its votes: %w", err)
		}
	}
	recreate := t == nil || err != nil
	if !recreate {
		if err := t.updateKeys(req, keys); err != nil {
			return resp, err
		}
		t.updateMeta(superseded)
		recreate = t.dir.Instance() == req.RejectedInstance
	}
	if recreate {
		meta := tenantMeta{Cluster: req.Cluster, Name: req.Name, Superseded: superseded}
		if t, err = s.createTenant(meta, keys); err != nil {
			return resp, err
		}
	}
	resp = witness.RegisterResponse{
		Instance:     t.dir.Instance(),
		Version:      s.opt.Version,
		Level:        fsm.Level,
		KeysAccepted: slices.Equal(keys, t.keys),
		RetryAfter:   retryAfter,
	}
	s.describeDisk(&resp)
	return resp, nil
}

// describeDisk adds any problem of the disk to resp, and logs the problem.
func (s *Server) describeDisk(resp *witness.RegisterResponse) {
	if err := s.store.disk.Health().Problem(); err != nil {
		resp.DiskError = err.Error()
	}
	resp.Problem = s.store.diskProblem()
	if resp.Problem != "" && s.logLimit.Allow("disk") {
		s.opt.Log.Error("this witness may soon be unable to vote", "dir", s.opt.Dir, "error", resp.Problem)
	}
}

// createTenant starts serving a cluster under a new identity. It first deletes any earlier state
// for the cluster, because that state could be missing votes. The caller must hold s.mu.
func (s *Server) createTenant(meta tenantMeta, keys peerlink.Keys) (*tenant, error) {
	if s.tenants[meta.Cluster] == nil && len(s.tenants) >= s.opt.MaxClusters {
		return nil, fmt.Errorf("this witness already serves its maximum of %d clusters: raise --max-clusters, or use another witness",
			len(s.tenants))
	}
	path := s.clusterDir(meta.Cluster)
	err := s.deleteTenant(meta.Cluster)
	if err == nil {
		err = errors.Join(os.MkdirAll(path, 0o700), keys.Write(filepath.Join(path, fileKeys)),
			writeJSON(filepath.Join(path, fileTenantMeta), meta))
	}
	// Write the record of the Raft vote last: without it the cluster's other files are not used.
	if err == nil {
		err = s.store.save(meta.Cluster, raftvoter.Record{})
	}
	var t *tenant
	if err == nil {
		t, err = s.startTenant(meta.Cluster)
	}
	if err != nil {
		return nil, fmt.Errorf("register the cluster: %w", err)
	}
	t.log.Info("registered cluster with a new witness identity")
	return t, nil
}
