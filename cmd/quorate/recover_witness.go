package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/witness"
)

const lostWitnessTopic = "docs/disaster-recovery.md#recover-while-the-shared-witness-is-unreachable"

// A sharedWitness is the shared witness as recover finds it. Its token is zero if none is
// configured.
type sharedWitness struct {
	token       token.Witness
	unreachable bool // it accepted no connection
}

// locateSharedWitness contacts the configured shared witness. While the witness changes its
// address, the cluster's record has the old one. If the witness still replies there, the result has
// that address.
func locateSharedWitness(ctx context.Context, cfg *config.Config, others []fsm.Node) sharedWitness {
	if cfg.Witness.IsZero() {
		return sharedWitness{}
	}
	for _, n := range others {
		if n.Role != fsm.Witness || n.Address == cfg.Witness.Addr {
			continue
		}
		tok := cfg.Witness
		tok.Addr = n.Address
		if _, err := witness.MeasureRTT(ctx, recoveryNetwork(cfg), tok); err == nil {
			return sharedWitness{token: tok}
		}
	}
	// Any other error recurs in abandonAtWitness, and stops the recovery there.
	_, err := witness.MeasureRTT(ctx, recoveryNetwork(cfg), cfg.Witness)
	return sharedWitness{token: cfg.Witness, unreachable: errors.Is(err, witness.ErrConnect)}
}

// planText returns the line about the witness in the recovery plan.
func (w sharedWitness) planText() string {
	switch {
	case w.token.IsZero():
		return ""
	case w.unreachable:
		return fmt.Sprintf("WARNING: the shared witness at %s is unreachable from this host. If it is running, it and "+
			"another server may still hold the VIPs, and this command cannot detect that. Restore the connection to "+
			"the witness, or continue only if the witness and all other servers are off; see %s\n",
			w.token.Addr, lostWitnessTopic)
	}
	return fmt.Sprintf("keep the shared witness at %s running: it forgets the old cluster and joins the new one\n",
		w.token.Addr)
}

// abandonAtWitness waits until the leases of the old cluster have expired, and makes the shared
// witness forget that cluster. It fails if the witness receives from any node in the meantime.
func abandonAtWitness(
	cmd *cobra.Command, cfg *config.Config, shared sharedWitness, dir *raftnode.DataDir, st *fsm.State,
) error {
	tok := shared.token
	req := witness.RecoveryRequest{Cluster: st.Cluster, LeaseWait: recoveryWait(st)}
	// Either source of keys is enough, and the witness rejects a request with neither. The pod of
	// deploy/kubernetes/recover.sh has no key file.
	if keys, err := peerlink.LoadKeys(cfg.KeyFile); err == nil {
		req.Keys = string(keys.ForWitness(tok.ID()).Text())
	}
	if position, err := dir.WitnessPosition(); err == nil {
		req.PreviousKeys = position.Keys
	}
	// Output errors are ignored here, because they must not stop a recovery halfway.
	forgotten, err := witness.Abandon(cmd.Context(), recoveryNetwork(cfg), tok, req, func(d time.Duration) {
		_ = printf(cmd, "waiting another %s, until the shared witness can confirm that no node is running\n",
			d.Truncate(time.Second)+time.Second)
	})
	switch {
	case err != nil:
		return explainWitnessError(err, tok.Addr, st)
	case forgotten:
		_ = printf(cmd, "the shared witness at %s has forgotten the old cluster\n", tok.Addr)
	case !shared.unreachable: // the plan had no warning
		return fmt.Errorf("nothing was changed: the shared witness at %s has become unreachable; restore the "+
			"connection to it, and run this command again", tok.Addr)
	default:
		_ = printf(cmd, "WARNING: the shared witness at %s was not reached and still has its vote in the old cluster "+
			"%s; to remove that vote, see %s\n", tok.Addr, st.Cluster.Short(), lostWitnessTopic)
	}
	return nil
}

// explainWitnessError adds advice to an error of witness.Abandon.
func explainWitnessError(err error, addr netip.AddrPort, st *fsm.State) error {
	var active *witness.ActiveError
	switch {
	case errors.As(err, &active):
		sender := "a node with instance ID " + active.Node.Short()
		if n, known := st.Nodes[active.Node]; known {
			sender = "node " + n.Name
		}
		return fmt.Errorf("nothing was changed: the shared witness at %s still receives from %s, which is therefore "+
			"not lost and may hold the VIPs; restore the connection to that host and start the daemon here, or stop "+
			"the daemon there and keep it stopped until its data_dir is deleted", addr, sender)
	case errors.Is(err, witness.ErrNoRecovery):
		return fmt.Errorf("nothing was changed: %w; upgrade the shared witness at %s to version %s or later, and "+
			"run this command again", err, addr, version)
	}
	// The witness may have forgotten the cluster even if its reply was lost.
	return fmt.Errorf("nothing was changed on this node: %w; keep the shared witness running, and run this "+
		"command again", err)
}

// recoveryNetwork returns the network on which recover contacts the shared witness.
func recoveryNetwork(cfg *config.Config) peerlink.Network {
	return anySourceNetwork{peerlink.HostNetwork(cfg.Address.Addr())}
}

// An anySourceNetwork dials from the node address, which a firewall may require, and then from any
// address. A running witness must not count as lost because this host lacks its node address.
type anySourceNetwork struct{ peerlink.Network }

func (n anySourceNetwork) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	first, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := n.Network.Dial(first, to)
	if err == nil {
		return conn, nil
	}
	return peerlink.HostNetwork(netip.IPv4Unspecified()).Dial(ctx, to)
}
