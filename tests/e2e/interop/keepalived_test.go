package interop

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A keepalived is a peer that runs keepalived, and restarts it for each new configuration.
type keepalived struct {
	host  *lab.Host
	peers []*lab.Host // the unicast peers
	proc  *lab.Process
}

func startKeepalived(t *testing.T, h *lab.Host, peers []*lab.Host) *keepalived {
	t.Helper()
	requireProgram(t, "keepalived", "keepalived")
	return &keepalived{host: h, peers: peers}
}

func (k *keepalived) configure(all []peerConfig) error {
	if err := k.stop(); err != nil || len(all) == 0 {
		return err
	}
	var err error
	k.proc, err = k.host.RunKeepalived(k.config(all), lab.LogDetail)
	return err
}

// stop shuts keepalived down cleanly. Active instances send an advert with priority 0.
func (k *keepalived) stop() error {
	if k.proc == nil {
		return nil
	}
	return k.proc.Stop(10 * time.Second)
}

func (k *keepalived) config(all []peerConfig) string {
	var b strings.Builder
	fmt.Fprintf(&b, "global_defs {\n\trouter_id peer\n}\n")
	for _, s := range all {
		b.WriteString(k.instance(s))
	}
	return b.String()
}

func (k *keepalived) instance(s peerConfig) string {
	v := s.virtual
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, "\t"+format+"\n", args...) }
	fmt.Fprintf(&b, "vrrp_instance r%d_%d {\n", v.vrid, v.addresses[0].Addr().BitLen())
	line("state BACKUP")
	line("interface eth0")
	line("version %d", v.version)
	line("virtual_router_id %d", v.vrid)
	line("priority %d", s.priority)
	line("advert_int %g", s.interval.Seconds())
	if v.vmac {
		line("use_vmac")
	}
	if v.unicast {
		if v.vmac {
			line("vmac_xmit_base") // keepalived requires this with unicast
		}
		line("unicast_src_ip %s", hostAddress(k.host, v))
		line("unicast_peer {")
		for _, h := range k.peers {
			line("\t%s", hostAddress(h, v))
		}
		line("}")
	}
	if s.password != "" {
		line("authentication {\n\t\tauth_type PASS\n\t\tauth_pass %s\n\t}", s.password)
	}
	line("virtual_ipaddress {")
	for _, a := range s.vips {
		line("\t%s", a)
	}
	line("}")
	b.WriteString("}\n")
	return b.String()
}

// hostAddress returns a host's own address in the address family of a virtual router.
func hostAddress(h *lab.Host, v virtualRouter) netip.Addr {
	if v.is6() {
		return h.IPv6
	}
	return h.IPv4
}
