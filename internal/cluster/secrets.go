package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/loglimit"
)

const (
	// renewBefore is how long before its end a status names a certificate.
	certExpiryWarning = 14 * 24 * time.Hour
	// rekeyPause is for how long a change of the key that has begun prevents another one.
	rotationLockTimeout = time.Minute
)

// A Secrets has what proves that a node belongs to the cluster. It follows the files while the node runs, because certificates
// are renewed, and the key can be changed (see rekey.go).
type Secrets struct {
	file    string
	tls     *config.TLSFiles // nil if certificates are derived from the keys
	self    fsm.InstanceID
	install func(peerlink.Keys, peerlink.Credentials) error // makes the connections use them

	fileMu sync.Mutex // held while files are read and written, which may take long

	mu               sync.Mutex // held only for a moment; the fields below are written with both held
	keys             peerlink.Keys
	fromRotation     bool // the keys came from another node, or from quorate keys rotate here
	creds            peerlink.Credentials
	reloadErr        error     // why the files are not in force
	rotationID       uint64    // the change of the cluster's key in which this node takes part; zero if there is none
	lastRotationStep time.Time // when the last step of a change was
}

// OpenSecrets reads the files. It returns an error if something is wrong with them. It is no error if the clock is outside a
// certificate's time.
func OpenSecrets(cfg *config.Config, self fsm.InstanceID) (*Secrets, error) {
	s := &Secrets{file: cfg.KeyFile, tls: cfg.TLS, self: self}
	var err error
	if s.keys, err = peerlink.LoadKeys(s.file); err != nil {
		return nil, err
	}
	s.creds, err = s.credentials(s.keys)
	return s, err
}

// NewSecrets returns keys that have no file.
func NewSecrets(keys peerlink.Keys, self fsm.InstanceID) (s *Secrets, err error) {
	s = &Secrets{self: self, keys: keys}
	s.creds, err = s.credentials(keys)
	return s, err
}

func (s *Secrets) credentials(keys peerlink.Keys) (peerlink.Credentials, error) {
	if s.tls != nil {
		return peerlink.TLSFiles(*s.tls).Credentials()
	}
	return keys.Credentials(s.self)
}

// Follow is a task that reads the files again at regular intervals.
func (s *Secrets) ReloadTask(log *slog.Logger) func(context.Context) error {
	var limiter loglimit.Limiter
	return Periodic(peerlink.FilesEvery, func(context.Context) {
		changed, err := s.reload()
		if err != nil && limiter.Allow(err.Error()) {
			log.Warn("the files of the cluster's key and certificates are not taken over as they are", "error", err)
		}
		if changed {
			keys, creds := s.current()
			log.Info("other keys or certificates are in force", "keys", keys.Fingerprints(), "certificate_ends", creds.Ends())
		}
	})
}

// look takes over what the files have now. The status shows an error as long as it lasts.
func (s *Secrets) reload() (changed bool, err error) {
	s.fileMu.Lock()
	defer s.fileMu.Unlock()
	keys, err := s.readKeys()
	creds, credsErr := s.creds, error(nil)
	if s.tls != nil || !slices.Equal(keys, s.keys) { // otherwise they would be made anew for nothing
		creds, credsErr = s.credentials(keys)
	}
	switch {
	case credsErr != nil:
	case slices.Equal(keys, s.keys) && creds.Same(s.creds):
	case s.tls != nil && !creds.MayFollow(s.creds):
		credsErr = fmt.Errorf("tls.ca %s is another authority than the one in force, and the other nodes would be refused, or refuse this one: first have both authorities in it on every node, then change the certificates, then take the old one out", s.tls.CA)
	default:
		credsErr = s.activate(keys, creds, false)
		changed = credsErr == nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reloadErr = errors.Join(err, credsErr)
	return changed, s.reloadErr
}

// readKeys returns the keys of the file, or with an error those in force.
func (s *Secrets) readKeys() (peerlink.Keys, error) {
	keys, err := peerlink.LoadKeys(s.file)
	switch {
	case err != nil:
		return s.keys, err
	case slices.Equal(keys, s.keys):
		return s.keys, nil
	case s.fromRotation && len(s.keys) > 1:
		return s.keys, fmt.Errorf("key_file %s was changed while the cluster's key is: run quorate keys rotate, which finishes that and writes the file anew", s.file)
	case !keys.MayFollow(s.keys):
		return s.keys, fmt.Errorf("key_file %s has another key than the one in force (%s), by which the other nodes know this one: change it with quorate keys rotate, or put the old file back",
			s.file, s.keys[0].Fingerprint())
	}
	return keys, nil
}

// take brings keys and certificates into force. The caller holds s.steps.
func (s *Secrets) activate(keys peerlink.Keys, creds peerlink.Credentials, fromRotation bool) error {
	if err := s.install(keys, creds); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys, s.creds, s.fromRotation = keys, creds, fromRotation
	return nil
}

// present returns what is in force now.
func (s *Secrets) current() (peerlink.Keys, peerlink.Credentials) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.keys), s.creds
}

// busy reports whether this node takes part in a change of the cluster's key.
func (s *Secrets) isRotating() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rotationID != 0 && time.Since(s.lastRotationStep) < rotationLockTimeout
}

// rekey takes a step of a change of the cluster's key: it writes the keys to the file, and then uses them. One change prevents
// others until it is over, or nothing was heard of it for a while.
func (s *Secrets) applyRotationStep(step peerlink.Rekeying) ([]string, error) {
	s.fileMu.Lock()
	defer s.fileMu.Unlock()
	if step.Change != 0 && !s.claimRotation(step) {
		return nil, fmt.Errorf("another change of the key was under way here less than %s ago: let it finish, and try again", rotationLockTimeout)
	}
	if keys := step.Keys; step.Change != 0 && len(keys) > 0 && !slices.Equal(keys, s.keys) {
		if !keys.MayFollow(s.keys) {
			return nil, fmt.Errorf("the keys %s cannot follow %s: the nodes would no longer understand each other", strings.Join(keys.Fingerprints(), ", "), strings.Join(s.keys.Fingerprints(), ", "))
		}
		if err := s.saveAndActivate(keys); err != nil {
			return nil, err
		}
	}
	return s.keys.Fingerprints(), nil
}

// Keys returns the keys in force.
func (s *Secrets) Keys() peerlink.Keys {
	keys, _ := s.current()
	return keys
}

// replace writes other keys to the file, and then uses them. The caller holds s.steps.
func (s *Secrets) saveAndActivate(keys peerlink.Keys) error {
	creds, err := s.credentials(keys)
	if err != nil {
		return err
	}
	if err := keys.Write(s.file); err != nil {
		return err
	}
	return s.activate(keys, creds, true)
}

// enter notes a step, unless another change is being made.
func (s *Secrets) claimRotation(step peerlink.Rekeying) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rotationID != 0 && s.rotationID != step.Change && time.Since(s.lastRotationStep) < rotationLockTimeout {
		return false
	}
	s.rotationID, s.lastRotationStep = step.Change, time.Now()
	if step.Over {
		s.rotationID = 0
	}
	return true
}

// Describe adds to a status what is wrong with the secrets.
func (s *Secrets) Describe(st *core.Status, now time.Time) {
	if s == nil { // a router of its own has no secrets
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	addProblem := func(text string) { st.Problems = append(st.Problems, text) }
	if s.reloadErr != nil {
		addProblem(s.reloadErr.Error())
	}
	if len(s.keys) > 1 && now.Sub(s.lastRotationStep) > rotationLockTimeout {
		addProblem("the cluster's key is being changed, and this node accepts two: quorate keys rotate finishes it")
	}
	st.CertificateExpiry = s.creds.Ends()
	if st.CertificateExpiry.IsZero() {
		return
	}
	if err := s.creds.InTime(now); err != nil {
		addProblem(err.Error())
	} else if left := st.CertificateExpiry.Sub(now); left < certExpiryWarning {
		addProblem(fmt.Sprintf("tls.cert %s ends on %s: after that no other node is reached; put a new one in its place", s.tls.Cert, st.CertificateExpiry.Format(time.DateOnly+" 15:04 MST")))
	}
}
