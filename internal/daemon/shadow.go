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
	"github.com/quorate/quorate/internal/token/witnesstoken"
)

const (
	// shadowSuffix is appended to the cluster name in shadow mode, so that shadow nodes and real
	// nodes reject each other.
	shadowSuffix = "-shadow"
	// maxClusterNameLen is the maximum length of a cluster name, as enforced by package config.
	maxClusterNameLen = 63
)

// Shadow is like Run, but the node only makes decisions and does not act on them. It changes no
// address, route, rule, interface or setting of this host, and sends nothing for any VIP, only
// cluster traffic to the other shadow nodes. It observes VRRP adverts and the host's addresses, and
// returns a report of its observations. Options.Reload is ignored. Options.Links must omit the
// VIPs, which are already on this host.
func Shadow(ctx context.Context, opt Options) (shadow.Report, error) {
	opt.Config = ShadowConfig(opt.Config)
	opt.Log = opt.Log.With("shadow", true)
	n := newNode(opt)
	// The observer records actions instead of changing the host.
	n.Shadow, n.shadow = true, observer.New(n.Node)
	err := n.open()
	if err == nil {
		err = n.run(ctx)
	}
	n.close()
	return n.shadow.Report(), err
}

// ShadowConfig derives the configuration of a shadow node from base. The shadow has its own cluster
// name, socket and data directory, and no HTTP listener, FIFO or witness, which other systems
// depend on.
func ShadowConfig(base *config.Config) *config.Config {
	c := *base
	c.Socket += ".shadow"
	c.HTTP = ""
	c.FIFO = ""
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
	// Use no shared witness: it would keep the registration of this temporary, observe-only cluster
	// after the cluster is gone.
	c.Witness = witnesstoken.Token{}
	return &c
}

// openObserver initialises the components that can run without changing the host.
func (n *node) openObserver() (err error) {
	n.Kernel.SetVIPFunc(n.isVIP)
	n.macs = host.NewVMACManager(nil, n.tag, n.Document, n.attachFence, n.Log)
	cfg := n.speakerConfig()
	cfg.OnAdvert = n.shadow.OnAdvert
	if !n.isStandalone() {
		// Drop received adverts, except on a standalone router. A shadow cluster predicts which
		// node would own each group if the current failover software were stopped everywhere, so it
		// must ignore that software's adverts. A standalone router, however, knows its peers only
		// through adverts, so it treats them as if quorate daemons had sent them.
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
		n.Log.Info("quorate started in shadow mode: it changes nothing on this host and sends nothing",
			"version", n.Version,
			"node", n.Config.Node, "socket", n.Config.Socket)
		return
	}
	n.Log.Info("quorate started in shadow mode: it changes nothing on this host and communicates only with other shadow nodes",
		"version", n.Version, "cluster", n.Config.Cluster, "node", n.Config.Node, "address", n.Config.Address,
		"socket", n.Config.Socket, "data_dir", n.Config.DataDir)
	if n.isClusterFormed() {
		n.compareClusterConfig(n.Config)
	}
}
