package readme

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
)

// A hostStyle is the way in which a distribution sets up a host's network and firewall.
type hostStyle struct {
	name string
	// config returns the path and the content of the file that configures eth0.
	config func(h *host) (path, text string)
	enable string // makes the host use that file and the firewall from its next boot
	// firewall is the position of the firewall's commands in install.md, and allowMore opens the ports that
	// the other services need.
	firewall  int
	allowMore string
	// reconfigure applies the network's and the firewall's configuration again.
	reconfigure string
}

var hostStyles = []hostStyle{
	{
		name: "NetworkManager and firewalld",
		config: func(h *host) (path, text string) {
			return "/etc/NetworkManager/system-connections/eth0.nmconnection", fmt.Sprintf(
				"[connection]\nid=eth0\ntype=ethernet\ninterface-name=eth0\n[ipv4]\nmethod=manual\naddress1=%s/24\n"+
					"[ipv6]\nmethod=manual\naddress1=%s/64\n", h.IPv4, h.IPv6)
		},
		enable: "systemctl disable systemd-networkd systemd-networkd.socket systemd-networkd-wait-online && " +
			"systemctl enable NetworkManager firewalld",
		firewall:    0,
		allowMore:   "firewall-cmd --permanent --add-service=http; firewall-cmd --permanent --add-protocol=vrrp",
		reconfigure: "nmcli connection up eth0 && firewall-cmd --reload",
	},
	{
		name: "netplan with DHCP, and ufw",
		config: func(*host) (path, text string) {
			return "/etc/netplan/50-lan.yaml", "network: {version: 2, ethernets: {eth0: {dhcp4: true}}}\n"
		},
		enable:      "systemctl enable ufw",
		firewall:    1,
		allowMore:   "ufw allow 22/tcp; ufw allow 80/tcp; ufw allow to 224.0.0.18; ufw --force enable",
		reconfigure: "netplan apply && ufw reload",
	},
}

// serveDHCP makes n3 the DHCP server, with a reservation of the usual address for n1 and n2.
func (s *site) serveDHCP(t *testing.T) {
	t.Helper()
	line := "systemd-run --unit dhcp dnsmasq --keep-in-foreground --port=0 --no-ping --dhcp-range=10.0.0.0,static"
	for _, name := range notN3 {
		line += fmt.Sprintf(" --dhcp-host=%s,%s", s.hosts[name].MAC, s.hosts[name].IPv4)
	}
	s.run(t, "n3", line)
}

// adoptStyle sets up n1 and n2 in the given style, and opens the ports as the manual says.
func (s *site) adoptStyle(t *testing.T, style hostStyle) {
	t.Helper()
	for _, name := range notN3 {
		h := s.hosts[name]
		path, text := style.config(h)
		h.writeFile(t, path, text)
		h.mustRun(t, "chmod 600 "+path+" && rm /etc/systemd/network/eth0.network && "+style.enable)
	}
	s.shutDown(t, notN3...)
	s.powerOn(t, notN3...)
	blocks := manual.Page{Text: readSection(t, "install.md", "Firewall ports")}.Code()
	for _, name := range notN3 {
		s.hosts[name].mustRun(t, "set -e\n"+style.allowMore+"\n"+blocks[style.firewall].Text)
	}
}

// TestNetworkManagers runs an imported pair on the hosts of common distributions. A reconfiguration must move
// nothing, and a reboot of either host must not interrupt the client.
func TestNetworkManagers(t *testing.T) {
	for _, style := range hostStyles {
		t.Run(style.name, func(t *testing.T) {
			s := newSite(t, 3)
			s.serveDHCP(t)
			s.adoptStyle(t, style)
			s.install(t)
			s.orderAfterService(t)
			s.importPair(t, "echo $3 >>/root/states")
			s.makeOwner(t, "n1")
			client := s.startClient(t)

			readStates := func() (all []string) {
				for _, name := range notN3 {
					all = append(all, s.hosts[name].mustRun(t, "cat /root/states"))
				}
				return all
			}
			before := readStates()
			for _, name := range notN3 {
				s.run(t, name, style.reconfigure)
				s.waitForPair(t)
				client.awaitService(t, "the reconfiguration of "+name)
			}
			if after := readStates(); !slices.Equal(after, before) {
				t.Errorf("the notify script's states after the reconfiguration = %q, want %q as before", after, before)
			}

			for _, name := range notN3 {
				s.shutDown(t, name)
				client.check(t, "the shutdown of "+name)
				s.boot(t, name)
				client.check(t, "the boot of "+name)
			}
		})
	}
}
