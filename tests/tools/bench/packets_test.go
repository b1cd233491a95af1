package main

import "testing"

// TestNewPacketCost checks that neither a slow period of the machine nor one disturbed batch
// changes the rate.
func TestNewPacketCost(t *testing.T) {
	plain := []float64{4000, 8000, 8000, 4000, 4000}
	contender := []float64{5000, 10000, 10000, 90000, 5000}
	want := packetCost{Who: nameQuorate, What: trafficToVIP, Rate: 0.8, AddedNS: 2000, Runs: 5}
	if got := newPacketCost(nameQuorate, trafficToVIP, plain, contender); got != want {
		t.Errorf("newPacketCost(%v, %v) = %+v, want %+v", plain, contender, got, want)
	}
}
