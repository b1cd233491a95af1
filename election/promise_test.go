package election

import (
	"errors"
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestCheckBootstrapPromise(t *testing.T) {
	good := BootstrapPromise{
		Cluster: fsm.ClusterID{100},
		Name:    "prod",
		Former:  formNode(1).ID,
		Nodes:   []fsm.Node{formNode(1), formNode(2), formNode(3)},
	}
	with := func(change func(*BootstrapPromise)) BootstrapPromise {
		p := good
		p.Nodes = slices.Clone(p.Nodes)
		change(&p)
		return p
	}
	tests := []struct {
		name  string
		self  Hello
		asked BootstrapPromise
		want  error
	}{
		{"first", hello(2), good, nil},
		{"from the node itself", hello(1), good, nil},
		{"again", hello(2, func(h *Hello) { h.Pledge = good }), good, nil},
		{"again with another plan, by the same instance", hello(2, func(h *Hello) { h.Pledge = good }),
			with(func(p *BootstrapPromise) { p.Cluster = fsm.ClusterID{101} }), nil},
		{"promised to another instance",
			hello(2, func(h *Hello) { h.Pledge = good; h.Pledge.Former = fsm.InstanceID{9} }), good,
			ErrAlreadyPromised},
		{"has state", hello(2, func(h *Hello) { h.HasState = true }), good, ErrHasState},
		{"other cluster", hello(2), with(func(p *BootstrapPromise) { p.Name = "test" }), ErrBadPromise},
		{"no cluster id", hello(2), with(func(p *BootstrapPromise) { p.Cluster = fsm.ClusterID{} }), ErrBadPromise},
		{"bootstrapper not among the nodes", hello(2), with(func(p *BootstrapPromise) { p.Former = fsm.InstanceID{9} }),
			ErrBadPromise},
		{"bootstrapper does not have the lowest address", hello(2),
			with(func(p *BootstrapPromise) { p.Former = formNode(3).ID }),
			ErrBadPromise},
		{"other peers", hello(2, func(h *Hello) { h.Peers = formPeers(1, 2) }), good, ErrBadPromise},
		{"begin-alone", hello(1, func(h *Hello) { h.Alone = true }),
			with(func(p *BootstrapPromise) { p.Nodes = p.Nodes[:1] }), nil},
		{"begin-alone, and another node asks", hello(2, func(h *Hello) { h.Alone = true }), good,
			ErrBadPromise},
		{"duplicate node", hello(2), with(func(p *BootstrapPromise) { p.Nodes = append(p.Nodes, formNode(3)) }),
			ErrBadPromise},
		{"lists this node as another instance", hello(2),
			with(func(p *BootstrapPromise) { p.Nodes[1].ID = fsm.InstanceID{22} }), ErrBadPromise},
		{"lists this node in another role", hello(2), with(func(p *BootstrapPromise) { p.Nodes[1].Role = fsm.Witness }),
			ErrBadPromise},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			err := CheckBootstrapPromise(tt.self, tt.asked)
			if !errors.Is(err, tt.want) || (err == nil) != (tt.want == nil) {
				t.Errorf("CheckBootstrapPromise() = %v, want %v", err, tt.want)
			}
		})
	}
}
