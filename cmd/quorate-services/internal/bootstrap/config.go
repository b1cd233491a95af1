package bootstrap

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/quorate/quorate/election/durable"
	"github.com/quorate/quorate/internal/config"
)

// validTemplateFile, in the data directory, is a copy of the last template that was valid.
const validTemplateFile = "last-valid-template.yaml"

// peersPattern matches the peers list of a configuration file, written on one line or on several.
// hostPortPattern matches one address in that list.
var (
	peersPattern    = regexp.MustCompile(`(?m)^peers:.*(?:\n(?:[ \t\]]|- ).*)*`)
	hostPortPattern = regexp.MustCompile(`(?:\[[\da-fA-F:.]+\]|[\w.-]+):\d+`)
)

var (
	autoRejoinPattern = regexp.MustCompile(`(?m)^auto_rejoin:.*`)
	nodePattern       = regexp.MustCompile(`(?m)^node:`)
)

// configuredPeers returns the peers that a template lists.
func configuredPeers(template []byte) []string {
	return hostPortPattern.FindAllString(string(peersPattern.Find(template)), -1)
}

// renderNodeConfig returns the configuration file of one node. With nil peers it keeps those of the
// template, and with an empty name the daemon uses the host name.
func renderNodeConfig(template []byte, name string, peers []string) []byte {
	text := autoRejoinPattern.ReplaceAll(template, nil)
	if peers != nil {
		text = peersPattern.ReplaceAll(text, nil)
		text = fmt.Appendf(text, "\npeers: [\"%s\"]", strings.Join(peers, `", "`))
	}
	if name != "" && !nodePattern.Match(template) {
		text = fmt.Appendf(text, "\nnode: %q", name)
	}
	return append(text, "\nauto_rejoin: true\n"...)
}

// parseNodeConfig parses a node's configuration file without regard to the host that runs it.
func parseNodeConfig(text []byte) (*config.Config, error) {
	anyHost := config.Host{Name: func() (string, error) { return "node", nil }}
	cfg, err := anyHost.Parse(ConfigFile, text)
	if err != nil {
		return nil, err
	}
	return cfg, config.CheckBootstrap(cfg) // the peers in a template are the nodes that form the cluster
}

// SecondNetwork returns the second_network of a template or of a node's file, if that is valid.
func SecondNetwork(text []byte) netip.Prefix {
	cfg, err := parseTemplate(text)
	if err != nil {
		return netip.Prefix{}
	}
	return cfg.SecondNetwork
}

// nodeAddress returns the address of this node on the first network. While that network is down,
// the kubelet may report the address on the second one.
func (b nodeBootstrap) nodeAddress(template []byte) netip.Addr {
	previous, _ := config.PreviousAddresses(b.dataDir)
	if previous.IsValid() && SecondNetwork(template).Contains(b.hostIP) {
		return previous.Addr()
	}
	return b.hostIP
}

// renderValidConfig is like renderNodeConfig, but falls back to the last valid template. Without
// Helm's hooks nothing validates the ConfigMap, and a typo would stop each pod at its next restart.
func (b nodeBootstrap) renderValidConfig(template []byte, name string, peers []string) []byte {
	path := filepath.Join(b.dataDir, validTemplateFile)
	saved, readErr := os.ReadFile(path)
	text := renderNodeConfig(template, name, peers)
	if _, err := parseNodeConfig(text); err != nil {
		if readErr != nil {
			return text // the daemon reports the error
		}
		slog.Error("the ConfigMap is invalid; using its last valid version", "configmap", configConfigMap,
			"error", config.WithoutSecrets(err))
		return renderNodeConfig(saved, name, peers)
	}
	if !bytes.Equal(saved, template) {
		if err := durable.Replace(path, template, 0o600); err != nil {
			slog.Warn("cannot save a copy of the configuration", "error", err)
		}
	}
	return text
}
