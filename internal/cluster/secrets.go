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
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/loglimit"
)

const (
	// certExpiryWarning is how long before a certificate expires the status starts to warn about
	// it.
	certExpiryWarning = 14 * 24 * time.Hour
	// rotationLockTimeout is how long an unfinished key rotation blocks other rotations after its
	// last step.
	rotationLockTimeout = time.Minute
)

// Secrets holds the keys and TLS credentials that authenticate a node to its cluster. They can
// change at run time: the files are reloaded so that certificates can be renewed, and the key can
// be rotated (see rekey.go).
type Secrets struct {
	file string
	tls  *config.TLSFiles // nil if certificates are derived from the keys
	self fsm.InstanceID
	// Applies new secrets to the node's transports.
	install func(peerlink.Keys, peerlink.Credentials) error

	fileMu sync.Mutex // held during file I/O, which can be slow

	// Guards the fields below and is held only briefly; writers must also hold fileMu.
	mu               sync.Mutex
	keys             peerlink.Keys
	fromRotation     bool // the keys were set by a key rotation, not read from the file
	creds            peerlink.Credentials
	reloadErr        error     // why the files' contents are not in use; nil if they are
	rotationID       uint64    // the key rotation in progress; zero if none
	lastRotationStep time.Time // when the latest rotation step was applied
}

// OpenSecrets loads the key file and any TLS files, and returns an error if they are invalid. A
// certificate that has expired or is not valid yet does not cause an error.
func OpenSecrets(cfg *config.Config, self fsm.InstanceID) (*Secrets, error) {
	s := &Secrets{file: cfg.KeyFile, tls: cfg.TLS, self: self}
	var err error
	if s.keys, err = peerlink.LoadKeys(s.file); err != nil {
		return nil, err
	}
	s.creds, err = s.credentials(s.keys)
	return s, err
}

// NewSecrets returns Secrets for keys that are not backed by a file.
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

// CheckFiles returns an error unless a daemon could start with the key and TLS files that cfg names, and
// would be accepted by the nodes that accept this one.
func (s *Secrets) CheckFiles(cfg *config.Config) error {
	next, err := OpenSecrets(cfg, s.self)
	if err != nil {
		return err
	}
	keys, creds := s.current()
	switch {
	case !next.keys.CanReplace(keys):
		return fmt.Errorf("key_file %s differs from the active key (%s)", cfg.KeyFile, keys[0].Fingerprint())
	case s.tls != nil && next.tls != nil && !next.creds.CanReplace(creds):
		return fmt.Errorf("tls.ca %s is a different CA than the active one", cfg.TLS.CA)
	}
	return nil
}

// ReloadTask returns a task function that periodically reloads the key and certificate files.
func (s *Secrets) ReloadTask(log *slog.Logger) func(context.Context) error {
	var limiter loglimit.Limiter
	return Periodic(peerlink.CredentialsReloadInterval, func(context.Context) {
		changed, err := s.reload()
		if err != nil && limiter.Allow(loglimit.Kind(err)) {
			log.Warn("failed to reload the cluster key or certificates", "error", err)
		}
		if changed {
			keys, creds := s.current()
			log.Info("reloaded keys or certificates", "keys", keys.Fingerprints(), "certificate_ends", creds.NotAfter())
		}
	})
}

// reload reads the files and activates their contents if they have changed. An error remains in the
// status until a later reload succeeds.
func (s *Secrets) reload() (changed bool, err error) {
	s.fileMu.Lock()
	defer s.fileMu.Unlock()
	keys, err := s.readKeys()
	creds := s.creds
	credsErr := error(nil)
	// Avoid deriving new certificates from unchanged keys.
	if s.tls != nil || !slices.Equal(keys, s.keys) {
		creds, credsErr = s.credentials(keys)
	}
	switch {
	case credsErr != nil:
	case slices.Equal(keys, s.keys) && creds.Same(s.creds):
	case s.tls != nil && !creds.CanReplace(s.creds):
		credsErr = fmt.Errorf("tls.ca %s is a different CA than the active one, so the nodes would reject each "+
			"other: first put both CAs into the file on every node, then replace the certificates, then remove the old CA", s.tls.CA)
	default:
		credsErr = s.activate(keys, creds, false)
		changed = credsErr == nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reloadErr = errors.Join(err, credsErr)
	return changed, s.reloadErr
}

// readKeys returns the keys in the key file. If they cannot be read or cannot safely replace the
// active keys, it returns the active keys and an error.
func (s *Secrets) readKeys() (peerlink.Keys, error) {
	keys, err := peerlink.LoadKeys(s.file)
	switch {
	case err != nil:
		return s.keys, err
	case slices.Equal(keys, s.keys):
		return s.keys, nil
	case s.fromRotation && len(s.keys) > 1:
		return s.keys, fmt.Errorf("key_file %s was modified during a key rotation: run `quorate keys rotate`, which "+
			"finishes the rotation and rewrites the file", s.file)
	case !keys.CanReplace(s.keys):
		return s.keys, fmt.Errorf("key_file %s differs from the active key (%s), which the other nodes use: restore "+
			"the old file, and change the key with `quorate keys rotate`",
			s.file, s.keys[0].Fingerprint())
	}
	return keys, nil
}

// activate starts using the given keys and credentials. The caller must hold s.fileMu.
func (s *Secrets) activate(keys peerlink.Keys, creds peerlink.Credentials, fromRotation bool) error {
	if err := s.install(keys, creds); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = keys
	s.creds = creds
	s.fromRotation = fromRotation
	return nil
}

// current returns the active keys and credentials.
func (s *Secrets) current() (peerlink.Keys, peerlink.Credentials) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.keys), s.creds
}

// isRotating reports whether a key rotation is in progress on this node.
func (s *Secrets) isRotating() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rotationID != 0 && time.Since(s.lastRotationStep) < rotationLockTimeout
}

// applyRotationStep applies one step of a key rotation and returns the fingerprints of the active
// keys. New keys are written to the file before they are used. A rotation blocks all others until
// it finishes or has been idle for rotationLockTimeout.
func (s *Secrets) applyRotationStep(step peerlink.RekeyStep) ([]string, error) {
	s.fileMu.Lock()
	defer s.fileMu.Unlock()
	if step.Change != 0 && !s.claimRotation(step) {
		return nil, errOtherRotation
	}
	if keys := step.Keys; step.Change != 0 && len(keys) > 0 && !slices.Equal(keys, s.keys) {
		if !keys.CanReplace(s.keys) {
			return nil, fmt.Errorf("the keys %s cannot replace %s: the nodes could no longer communicate",
				strings.Join(keys.Fingerprints(), ", "), strings.Join(s.keys.Fingerprints(), ", "))
		}
		if err := s.saveAndActivate(keys); err != nil {
			return nil, err
		}
	}
	return s.keys.Fingerprints(), nil
}

// Keys returns the active keys.
func (s *Secrets) Keys() peerlink.Keys {
	keys, _ := s.current()
	return keys
}

// saveAndActivate writes keys to the key file and then starts using them. The caller must hold
// s.fileMu.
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

// claimRotation takes or refreshes the rotation lock for a step, and releases it after the final
// step. It returns false if a different rotation holds the lock.
func (s *Secrets) claimRotation(step peerlink.RekeyStep) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rotationID != 0 && s.rotationID != step.Change && time.Since(s.lastRotationStep) < rotationLockTimeout {
		return false
	}
	s.rotationID = step.Change
	s.lastRotationStep = time.Now()
	if step.Over {
		s.rotationID = 0
	}
	return true
}

// Describe adds the certificate's expiry time and any key or certificate problems to st.
func (s *Secrets) Describe(st *nodestatus.Status, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reloadErr != nil {
		st.AddProblem(nodestatus.CodeSecretsNotReloaded, s.reloadErr.Error())
	}
	if len(s.keys) > 1 && now.Sub(s.lastRotationStep) > rotationLockTimeout {
		st.AddProblem(nodestatus.CodeKeyRotationPending,
			"a key rotation is unfinished, and this node accepts two keys: run `quorate keys rotate` to finish it")
	}
	st.CertificateExpiry = s.creds.NotAfter()
	if st.CertificateExpiry.IsZero() {
		return
	}
	if err := s.creds.CheckValidity(now); err != nil {
		st.AddProblem(nodestatus.CodeCertificateInvalid, err.Error())
	} else if left := st.CertificateExpiry.Sub(now); left < certExpiryWarning {
		st.AddProblem(nodestatus.CodeCertificateExpiring,
			fmt.Sprintf("tls.cert %s expires on %s, after which connections to other nodes fail: replace it",
				s.tls.Cert, st.CertificateExpiry.Format(time.DateOnly+" 15:04 MST")))
	}
}
