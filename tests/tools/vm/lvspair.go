package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

var (
	directVIP = lab.VIP4.Addr()  // its virtual server uses direct routing
	natVIP    = directVIP.Next() // its virtual server uses NAT; also the gateway of that real server
	lvsVIPs   = []netip.Addr{directVIP, natVIP}
)

// An lvsPair is two machines that run keepalived as a load balancer. The real servers, the witness
// and the client are hosts of the lab.
type lvsPair struct {
	cluster
	witnessToken string
}

// newLVSPair starts the hosts around the machines, and writes the machines' files to the shared
// directory.
func newLVSPair(ctx context.Context, l *lab.Lab, machines []*machine, share string, opt options) (*lvsPair, error) {
	p := &lvsPair{cluster: cluster{machines: machines}}
	var err error
	if p.outside, err = l.AddHost("outside", lab.MaxHost); err != nil {
		return nil, err
	}
	direct, err := addRealServer(l, "direct", 11, fmt.Sprintf(`echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore
echo 2 >/proc/sys/net/ipv4/conf/all/arp_announce
ip address add %s/32 dev lo`, directVIP))
	if err != nil {
		return nil, err
	}
	// The client is on the same LAN, so replies need a route to pass through the load balancer.
	nat, err := addRealServer(l, "nat", 12, fmt.Sprintf(`echo 0 >/proc/sys/net/ipv4/conf/all/accept_redirects
echo 0 >/proc/sys/net/ipv4/conf/eth0/accept_redirects
ip route add %s via %s`, p.outside.IPv4, natVIP))
	if err != nil {
		return nil, err
	}
	if p.witnessToken, err = startWitness(ctx, l, share); err != nil {
		return nil, err
	}
	if err := generateKey(opt.binary, share); err != nil {
		return nil, err
	}
	for _, m := range machines {
		conf := lvsConf(200-50*m.number, opt.lease, direct.IPv4, nat.IPv4)
		if err := os.WriteFile(filepath.Join(m.share, "keepalived.conf"), []byte(conf), 0o644); err != nil {
			return nil, fmt.Errorf("write the keepalived.conf of %s: %w", m.name, err)
		}
	}
	p.probe, err = startProbe(p.outside, directVIP, namesByMAC(machines))
	return p, err
}

// addRealServer adds a host with an echo service, and configures it with a shell script.
func addRealServer(l *lab.Lab, name string, n int, setup string) (*lab.Host, error) {
	h, err := l.AddHost(name, n)
	if err != nil {
		return nil, err
	}
	if out, err := exec.Command("ip", "netns", "exec", h.Namespace(), "sh", "-ec", setup).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("configure the real server %s: %w: %s", name, err, out)
	}
	return h, h.ServeTCP()
}

// startWitness starts a shared witness on a new host, and returns its witness token. It runs the
// program from the machines' package, because the cluster warns about mixed versions.
func startWitness(ctx context.Context, l *lab.Lab, share string) (string, error) {
	root := filepath.Join(share, "witness")
	if out, err := exec.Command("dpkg-deb", "-x", filepath.Join(share, "old.deb"), root).CombinedOutput(); err != nil {
		return "", fmt.Errorf("unpack the package: %w: %s", err, out)
	}
	h, err := l.AddHost("n3", 3)
	if err != nil {
		return "", err
	}
	w := h.NewWitness(filepath.Join(root, "usr/bin/quorate"))
	if err := w.Start(); err != nil {
		return "", err
	}
	return w.Token(ctx)
}

// lvsConf returns a keepalived.conf from which the import derives about the given lease.
func lvsConf(priority int, lease time.Duration, directServer, natServer netip.Addr) string {
	const virtualServer = `virtual_server %[1]s %[2]d {
	delay_loop 5
	lb_algo rr
	lb_kind %[3]s
	protocol TCP
	real_server %[4]s %[2]d {
		TCP_CHECK {
			connect_timeout 30
		}
	}
}
`
	return fmt.Sprintf(`global_defs {
	lvs_sync_daemon eth0 VI_1
}
vrrp_instance VI_1 {
	interface eth0
	virtual_router_id 51
	priority %d
	advert_int %d
	virtual_ipaddress {
		%s/24
		%s/24
	}
}
`, priority, max(1, lease/(3*time.Second)), directVIP, natVIP) +
		fmt.Sprintf(virtualServer, directVIP, lab.EchoPort, "DR", directServer) +
		fmt.Sprintf(virtualServer, natVIP, lab.EchoPort, "NAT", natServer)
}

// startKeepalived sets up the pair as it is before the migration.
func (p *lvsPair) startKeepalived(ctx context.Context) error {
	_, err := p.runOnAll(ctx, `set -e
command -v ipvsadm || { echo "the image is outdated: delete it, so that it is built again"; exit 1; }
echo net.ipv4.ip_forward=1 >/etc/sysctl.d/lvs.conf
sysctl -p /etc/sysctl.d/lvs.conf
install -m 644 /share/$(hostname)/keepalived.conf /etc/keepalived/
systemctl enable --now keepalived`)
	return err
}

// importConfigs installs quorate on both machines and imports their files, but starts nothing.
func (p *lvsPair) importConfigs(ctx context.Context) error {
	_, err := p.runOnAll(ctx, `set -e
dpkg -i /share/old.deb
install -m 600 /share/cluster.key /etc/quorate/
cd /share
quorate import n1/keepalived.conf n2/keepalived.conf --peers n1=10.0.0.1,n2=10.0.0.2 --node $(hostname) \
	--witness '`+p.witnessToken+`' >/etc/quorate/quorate.yaml
quorate check /etc/quorate/quorate.yaml`)
	return err
}
