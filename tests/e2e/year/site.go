package year

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A Contender is the product that a site runs.
type Contender string

// The contenders.
const (
	Keepalived Contender = "keepalived"
	Quorate    Contender = "quorate"
)

// restartDelay returns the time after which a killed daemon starts again. quorate's is that of its
// systemd unit. Debian's unit does not restart keepalived, so a quick operator has to.
func (c Contender) restartDelay() time.Duration {
	if c == Keepalived {
		return 8 * time.Second
	}
	return 250 * time.Millisecond
}

const (
	advertInterval = time.Second
	probePeriod    = 10 * time.Millisecond

	// confFormat is a keepalived.conf, given the state, the priority, the VIP and the notify script.
	confFormat = `vrrp_instance web {
	state %s
	interface eth0
	virtual_router_id 51
	priority %d
	advert_int 1
	virtual_ipaddress {
		%s
	}
	notify_master "%[4]s master"
	notify_backup "%[4]s backup"
	notify_fault "%[4]s fault"
}
`
	// notifyScript logs its host and its argument. The name of a namespace ends with that of its host.
	notifyScript = "#!/bin/sh\nns=$(ip netns identify)\necho \"${ns##*-} $1\" >>\"$0.log\"\n"
)

// A Site is a pair, the host of its witness, and a client. It serves for one event, so that no event
// depends on an earlier one.
type Site struct {
	// Probe sends ARP requests for the VIP, from another host than the client's.
	Probe *lab.Probe

	contender  Contender
	lab        *lab.Lab
	pair       *lab.Pair
	hosts      [3]*host // by role
	clientHost *lab.Host
	client     client
	notify     string // path of the notify script
}

// NewSite creates the hosts in l, and starts their services and the probe. binary is the path of
// quorate. Closing l removes the site.
func NewSite(l *lab.Lab, c Contender, binary string) (*Site, error) {
	pair, err := l.NewPair(binary)
	if err != nil {
		return nil, err
	}
	s := &Site{contender: c, lab: l, pair: pair, notify: filepath.Join(l.Dir(), "notify")}
	s.hosts = [3]*host{{Host: pair.Nodes[owner].Host}, {Host: pair.Nodes[standby].Host}, {Host: pair.Witness.Host}}
	if s.clientHost, err = l.AddHost("client", 101); err != nil {
		return nil, err
	}
	judge, err := l.AddHost("judge", 102)
	if err != nil {
		return nil, err
	}
	if s.Probe, err = judge.StartProbe(lab.VIP4.Addr(), probePeriod, 0); err != nil {
		return nil, err
	}
	return s, errors.Join(s.each(allRoles, (*host).ServeTCP), os.WriteFile(s.notify, []byte(notifyScript), 0o755))
}

// startDaemons starts the contender for the first time.
func (s *Site) startDaemons(ctx context.Context) error {
	confs := [2]string{
		fmt.Sprintf(confFormat, "MASTER", 150, lab.VIP4, s.notify),
		fmt.Sprintf(confFormat, "BACKUP", 100, lab.VIP4, s.notify),
	}
	if s.contender == Keepalived {
		for i, conf := range confs {
			h := s.hosts[i]
			h.start = func() (*lab.Process, error) { return h.RunKeepalived(conf) }
		}
		return s.each(allRoles, (*host).startDaemon)
	}
	if _, err := s.pair.Import(ctx, confs); err != nil {
		return err
	}
	s.hosts[witness].start = starter(s.pair.Witness)
	s.hosts[witness].daemon = s.pair.Witness.Process()
	for i, n := range s.pair.Nodes {
		s.hosts[i].start = starter(n)
	}
	return s.each([]role{owner, standby}, (*host).startDaemon)
}

// A voter is a node or a witness.
type voter interface {
	Start() error
	Process() *lab.Process
}

func starter(v voter) func() (*lab.Process, error) {
	return func() (*lab.Process, error) {
		err := v.Start()
		return v.Process(), err
	}
}
