package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	configConfigMap = "quorate"
	keyMountPath    = "/key/" // where the daemon's container mounts the Secret with the cluster key
	// validateTimeout limits the wait for the API server.
	validateTimeout = time.Minute
)

// placeholderNodes stand in for node addresses that are not known yet. A configuration must be valid
// with any one of them, because it may require an address family or use one of these networks.
var placeholderNodes = []string{"192.0.2.1:7960", "198.51.100.1:7960", "[2001:db8::1]:7960", "[3fff::1]:7960"}

// An existingCluster is what the API server knows of an earlier installation.
type existingCluster struct {
	name     string            // empty if unknown, or if the cluster has not formed
	members  []string          // node addresses
	keyFiles map[string][]byte // the contents of the Secret with the cluster key
	// needsPeers is set while nodes that the key peers listed are forming the cluster.
	needsPeers bool
}

// Validate returns an error if the daemons could not work with the template of their configuration
// file, given what is already installed in the namespace.
func Validate(ctx context.Context, namespace string, template []byte) error {
	a, err := newKubeAPI(namespace)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, validateTimeout)
	defer cancel()
	existing, err := a.readExistingCluster(ctx)
	for err != nil && syncx.Sleep(ctx, retryInterval) {
		existing, err = a.readExistingCluster(ctx)
	}
	if err != nil {
		return fmt.Errorf("read the existing installation from the API server: %w", err)
	}
	if err := validateTemplate(template, existing); err != nil {
		return fmt.Errorf("the Helm values under config are invalid:\n%w", err)
	}
	return nil
}

func (a kubeAPI) readExistingCluster(ctx context.Context) (e existingCluster, err error) {
	secret, err := a.secrets.Get(ctx, keySecretName, metav1.GetOptions{})
	if err != nil {
		return e, ignoreNotFound(err)
	}
	e.keyFiles = secret.Data
	members, formed, err := a.publishedMembers(ctx)
	if err != nil {
		return e, err
	}
	if !formed {
		record, _ := readFounderRecord(secret) // create-key reports an invalid record
		e.needsPeers = !record.Formed && record.Size == 0 && len(record.Members) > 0
		return e, nil
	}
	e.members = members
	current, err := a.configMaps.Get(ctx, configConfigMap, metav1.GetOptions{})
	if err != nil {
		return e, ignoreNotFound(err)
	}
	// An invalid ConfigMap must not block the upgrade that corrects it.
	var file struct{ Cluster string }
	_ = yaml.Unmarshal([]byte(current.Data[ConfigFile]), &file)
	e.name = file.Cluster
	return e, nil
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// validateTemplate returns an error if a daemon of the DaemonSet could not work with the template.
func validateTemplate(template []byte, existing existingCluster) error {
	cfg, err := parseTemplate(template)
	if err != nil {
		return err
	}
	for _, member := range existing.members {
		if _, err := parseNodeConfig(renderNodeConfig(template, "", []string{member})); err != nil {
			return fmt.Errorf("on the node at %s: %w", member, err)
		}
	}
	switch {
	case cfg.Election != config.ElectRaft:
		return errors.New("election: Services need a cluster; remove the key")
	case cfg.Role != fsm.Member:
		return errors.New("role: no node could hold a VIP; remove the key")
	case peersPattern.Match(template) && !spellsOutPeers(template, cfg.Peers):
		return errors.New("peers: write each node as ADDRESS:PORT, such as " + placeholderNodes[0])
	case existing.needsPeers && !peersPattern.Match(template):
		return errors.New("peers: the listed nodes may already have formed the cluster. Keep the key, and correct " +
			"it if necessary; to start over, see \"Uninstall\" in docs/kubernetes/install.md")
	case existing.name != "" && cfg.Cluster != existing.name:
		return fmt.Errorf("cluster: with the name %q, a restarted node could not reach the running ones; "+
			"set it to %q", cfg.Cluster, existing.name)
	}
	return errors.Join(config.CheckLimits(cfg), existing.checkTLSFiles(cfg.TLS))
}

// spellsOutPeers reports whether the template has each peer with its port. The init container reads the
// list as text, and the daemon's default port is not the chart's.
func spellsOutPeers(template []byte, peers []netip.AddrPort) bool {
	withPort := slicesx.Filter(configuredPeers(template), func(text string) bool {
		_, err := netip.ParseAddrPort(text)
		return err == nil
	})
	return len(withPort) >= len(peers)
}

// parseTemplate parses a template with its own peers or, if it has none, with a placeholder.
func parseTemplate(template []byte) (*config.Config, error) {
	if peersPattern.Match(template) {
		return parseNodeConfig(renderNodeConfig(template, "", nil))
	}
	var first error
	for _, node := range placeholderNodes {
		cfg, err := parseNodeConfig(renderNodeConfig(template, "", []string{node}))
		if err == nil {
			return cfg, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}

// checkTLSFiles checks that the daemon's container has the files. Those in the data directory differ
// between nodes, and cannot be checked.
func (e existingCluster) checkTLSFiles(files *config.TLSFiles) error {
	if files == nil {
		return nil
	}
	for _, path := range []string{files.CA, files.Cert, files.Key} {
		_, inSecret := e.keyFiles[strings.TrimPrefix(path, keyMountPath)]
		if inSecret || strings.HasPrefix(path, config.DefaultDataDir+"/") {
			continue
		}
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("tls: the pods have no file %s; add it to the Secret %s, which they mount at %s",
				path, keySecretName, keyMountPath)
		}
	}
	return nil
}
