package main

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
)

func TestL2StatusListsInterfaces(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	names := map[string]bool{}
	for _, tt := range []struct{ spec, want string }{
		{"", "<nil>"},
		{"interfaces: [eth0]", "[map[name:eth0]]"},
		{"interfaces: [eth1, eth0]", "[map[name:eth0] map[name:eth1]]"},
	} {
		f.putAdvertisement(tt.spec)
		f.settle()
		cl := &claim{svc: web, groupPrefix: groupNamePrefix(web), addrs: service.PublishedAddrs(web), owner: "n1"}
		name, status := cl.l2Status(f.writer.state.interfaceTable)
		if got := fmt.Sprint(status["interfaces"]); got != tt.want {
			t.Errorf("status.interfaces with the advertisement {%s} = %s, want %s", tt.spec, got, tt.want)
		}
		if names[name] {
			t.Errorf("the object keeps the name %s with the advertisement {%s}, want it replaced", name, tt.spec)
		}
		names[name] = true
	}
}
