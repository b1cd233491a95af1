package daemon

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"path/filepath"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/vrrpspeaker"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/daemon/shadow/observer"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/witness"
)

const (
	// shadowSuffix distinguishes shadows from a cluster. Each refuses the nodes of the other.
	shadowSuffix = "-shadow"
	// longestCluster is the longest name of a cluster (internal/config).
	maxClusterNameLen = 63
)

// Shadow does the same as Run for a node that decides everything and does nothing. It changes no address, route, rule, device or
// setting of this host, and sends nothing for a virtual IP. It only sends what the nodes of a cluster say to each other. It
// listens to adverts, looks at addresses, and returns what it saw. Options.Reload is not used. Options.Links must leave out the
// addresses of the groups, which are on this host already.
func Shadow(ctx context.Context, opt Options) (shadow.Report, error) {
	opt.Config = ShadowConfig(opt.Config)
	opt.Log = opt.Log.With("shadow", true)
	n := newNode(opt)
	n.Shadow, n.shadow = true, observer.New(n.Node) // an observer takes the place of the host
	err := n.open()
	if err == nil {
		err = n.run(ctx)
	}
	n.close()
	return n.shadow.Report(), err
}

// ShadowConfig returns the configuration for a shadow of the node. It has its own name of the cluster, socket and data directory,
// and lacks what others rely on.
func ShadowConfig(base *config.Config) *config.Config {
	c := *base
	c.Socket += ".shadow"
	c.HTTP, c.FIFO = "", ""
	if c.Election == config.ElectVRRP {
		return &c
	}
	c.Cluster += shadowSuffix
	if len(c.Cluster) > maxClusterNameLen {
		sum := sha256.Sum256([]byte(base.Cluster))
		tail := "-" + hex.EncodeToString(sum[:4]) + shadowSuffix
		c.Cluster = base.Cluster[:maxClusterNameLen-len(tail)] + tail
	}
	c.DataDir = filepath.Join(c.DataDir, "shadow")
	c.Witness = witness.Token{} // it would serve the shadows as one more cluster, also when they are gone
	return &c
}

// openObserver opens what can be opened on this host without changing anything.
func (n *node) openObserver() (err error) {
	n.Kernel.Virtual(n.isVIP)
	n.macs = host.NewVMACManager(nil, n.tag, n.Document, n.attachFence, n.Log)
	cfg := n.speakerConfig()
	cfg.OnAdvert = n.shadow.OnAdvert
	if !n.isStandalone() {
		// The shadow has to find out which node would have the groups if the present programs were stopped everywhere. So their
		// adverts must not keep it from deciding. But a router of its own hears of the others only by adverts. There they stand
		// for the quorate that would run in their place.
		cfg.Post = func(ev core.Event) {
			if _, advert := ev.(core.AdvertReceived); !advert {
				n.post(ev)
			}
		}
	}
	n.Speaker, err = vrrpspeaker.New(cfg)
	return err
}

func (n *node) logShadowStartup() {
	if n.isStandalone() {
		n.Log.Info("quorate runs in shadow: nothing is changed on this host, and nothing is sent", "version", n.Version,
			"node", n.Config.Node, "socket", n.Config.Socket)
		return
	}
	n.Log.Info("quorate runs in shadow: nothing is changed on this host, and nothing is sent but to the other shadows",
		"version", n.Version, "cluster", n.Config.Cluster, "node", n.Config.Node, "address", n.Config.Address, "socket", n.Config.Socket, "data_dir", n.Config.DataDir)
	if n.isClusterFormed() {
		n.compareClusterConfig(n.Config)
	}
}
