package main

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/util/slicesx"
)

func TestLocalServiceWaitsOutProxyRestart(t *testing.T) {
	f := newFixture(t)
	web := f.addLocalService("web", "n1", "n3")
	expectDetection := func(want time.Duration) {
		t.Helper()
		f.settle()
		check := f.cluster.doc.Checks[0]
		if got := time.Duration(check.Fall) * check.Interval; got != want {
			t.Errorf("the health check %s fails after %v, want %v", check.Name, got, want)
		}
	}
	expectDetection(30 * time.Second)
	if got := f.group(web).Priority; len(got) != 2 || got["n1"] != endpointPriority || got["n3"] != endpointPriority {
		t.Errorf("priorities = %v, want %d for n1 and n3, which have pods", got, endpointPriority)
	}
	f.endpointSlices = nil // only the health check can follow the pods now
	expectDetection(200 * time.Millisecond)
}

func TestSinglePodIsCheckedQuickly(t *testing.T) {
	f := newFixture(t)
	f.addLocalService("web", "n1")
	f.settle()
	if check := f.cluster.doc.Checks[0]; check.Interval != 100*time.Millisecond || check.Fall != 2 {
		t.Errorf("the health check has interval %v and fall %d, want 100ms and 2", check.Interval, check.Fall)
	}
}

func TestIPVSModeIsReported(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	f.listIPVSAddrs = func() map[netip.Addr]bool { return slicesx.Set(service.PublishedAddrs(web)) }
	f.expect(web, "[10.0.0.208] n1 False UnsupportedProxyMode")
	f.listIPVSAddrs = func() map[netip.Addr]bool { return nil }
	f.expect(web, "[10.0.0.208] n1 True Answered")
}
