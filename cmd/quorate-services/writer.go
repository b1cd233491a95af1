package main

import (
	"net/netip"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
)

// A writerState is what only the elected instance keeps between two reconcile passes.
type writerState struct {
	tenure

	state        savedState
	savedText    string // the state as last read or written
	poolsKnown   bool   // whether state has pools from the API server, or there can be none
	poolObjects  []unstructured.Unstructured
	poolWarnings []object.Warning
	warnings     warningLog
	// This controller's part of the cluster configuration, as of appliedRevision.
	appliedConfig   string
	appliedRevision uint64
	explanations    map[string]explanation // by group name; see statusPass.candidates
	misplacedSince  map[string]time.Time   // by group name; see followEndpoints
	lateMembers     map[string]lateMember  // by member name; see closeNewVIPs
}

// A tenure is the part of the writerState that is valid only while this instance stays elected. Another
// writer may have acted in between, so each election starts with the zero value.
type tenure struct {
	poolsRefreshed   time.Time
	subnetsRefreshed time.Time
	publishedPeers   string // the node addresses last written to the ConfigMap
	downSince        map[netip.Addr]time.Time
	passedOver       map[netip.Addr]map[string]time.Time // when each such member was last ineligible
	endpointHistory  endpointHistory
}
