package bootstrap

import (
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

const maxPeers = 7 // the most peers that can form a cluster

const (
	keySecretName  = "quorate-key"
	keySecretField = "cluster.key"
	// foundersAnnotation holds the founderRecord. It is on the Secret with the cluster key, so that
	// the two are created, kept and deleted together.
	foundersAnnotation = "quorate/first-members"
	// maxFounderClaims limits a record whose list of peers was corrected several times.
	maxFounderClaims = 4 * maxPeers
)

// A founderRecord lists the only nodes that may ever form the cluster. It names their instances,
// not just their addresses. A founder that loses its disk gets a new instance ID and can then only
// join, so no second cluster forms even if nothing recorded that the first one did.
type founderRecord struct {
	// Size is the number of nodes that register themselves as founders, in the order in which they
	// start. It is zero if the configuration file lists the founders.
	Size    int       `json:"size,omitempty"`
	Members []founder `json:"members,omitempty"`
	// Formed is set by a node that already belongs to a cluster. It closes the record of a cluster
	// that is older than the record.
	Formed bool `json:"formed,omitempty"`
}

// A founder is one instance that may take part in forming the cluster.
type founder struct {
	Address  string `json:"address"`
	Instance string `json:"instance"`
}

func readFounderRecord(secret *corev1.Secret) (r founderRecord, err error) {
	text, found := secret.Annotations[foundersAnnotation]
	if !found {
		return r, nil
	}
	if err = json.Unmarshal([]byte(text), &r); err == nil && r.Size != 0 {
		err = checkFounderCount(r.Size)
	}
	if err != nil {
		return r, fmt.Errorf("invalid annotation %s on Secret %s: %w", foundersAnnotation, secret.Name, err)
	}
	return r, nil
}

func checkFounderCount(n int) error {
	if n < 1 || n == 2 || n > maxPeers {
		return fmt.Errorf("the number of first members is %d, but must be 1, or 3 to %d", n, maxPeers)
	}
	return nil
}

func (r founderRecord) writeTo(secret *corev1.Secret) {
	text, _ := json.Marshal(r) // cannot fail for this type
	if secret.Annotations == nil {
		secret.Annotations = map[string]string{}
	}
	secret.Annotations[foundersAnnotation] = string(text)
}

func (r founderRecord) addresses() (all []string) {
	for _, m := range r.Members {
		all = append(all, m.Address)
	}
	return all
}

// resize returns the record with another number of founders. That is possible only while the list is
// incomplete, because no founder starts its daemon before then.
func (r founderRecord) resize(size int) (founderRecord, error) {
	if r.Formed || r.Size == 0 || r.Size == size {
		return r, nil
	}
	if len(r.Members) >= r.Size {
		return r, fmt.Errorf("the nodes at %v may already have formed the cluster. Set firstMembers to %d; "+
			"to start over, see \"Uninstall\" in docs/kubernetes/install.md", r.addresses(), r.Size)
	}
	r.Size = size
	r.Members = r.Members[:min(size, len(r.Members))] // allowsList relies on the first entry
	return r, nil
}

// register returns the record with self added, and reports whether self could be added. configured
// lists the peers of the configuration file, if it has any.
func (r founderRecord) register(self founder, configured []string) (founderRecord, bool) {
	if r.Formed || slices.Contains(r.Members, self) || len(r.Members) >= maxFounderClaims {
		return r, false
	}
	members := slices.Clone(r.Members)
	if len(configured) > 0 {
		if !r.allowsList(configured, self) || slices.Contains(r.addresses(), self.Address) {
			return r, false
		}
		// This founder starts at once, so the list must never be open to other nodes again.
		r.Size = 0
	} else {
		if len(members) >= r.Size {
			return r, false
		}
		// No founder starts before the list is complete, so until then a reinstalled or renumbered
		// host may replace its own entry.
		members = slices.DeleteFunc(members, func(m founder) bool {
			return m.Address == self.Address || m.Instance == self.Instance
		})
	}
	r.Members = append(members, self)
	return r, true
}

// allowsList reports whether self may form a cluster with the configured peers. The list may be
// corrected before the cluster forms, but must keep the node that registered first. Forming needs
// every node of the list, and that node takes part only once, so two lists cannot both succeed.
func (r founderRecord) allowsList(configured []string, self founder) bool {
	keepsFirst := len(r.Members) == 0 || slices.Contains(configured, r.Members[0].Address)
	return keepsFirst && slices.Contains(configured, self.Address)
}

// A startPlan says how the daemon of a node without state starts.
type startPlan struct {
	peers   []string
	mayForm bool
}

// plan returns how self starts, or an error that says what it waits for. members lists the
// addresses that a running cluster has published.
func (r founderRecord) plan(self founder, configured, members []string) (startPlan, error) {
	if !r.Formed {
		if len(configured) == 0 && len(r.Members) < r.Size {
			return startPlan{}, fmt.Errorf("%d of the %d nodes that form the cluster have started; "+
				"if there are no more nodes, lower the Helm value firstMembers",
				len(r.Members), r.Size)
		}
		switch {
		case !slices.Contains(r.Members, self):
		case len(configured) == 0 && r.Size > 0:
			return startPlan{peers: r.addresses(), mayForm: true}, nil
		case r.allowsList(configured, self):
			return startPlan{peers: configured, mayForm: true}, nil
		}
	}
	peers := seedPeers(self.Address, members, configured, r.addresses())
	if len(peers) == 1 {
		return startPlan{}, fmt.Errorf("this node may only join, but neither the ConfigMap %s nor the annotation %s "+
			"on Secret %s names another node; see docs/kubernetes/install.md",
			MembersConfigMap, foundersAnnotation, keySecretName)
	}
	return startPlan{peers: peers}, nil
}

// seedPeers returns self, followed by as many distinct addresses of the lists as a configuration
// file allows.
func seedPeers(self string, lists ...[]string) []string {
	peers := []string{self}
	for _, p := range slices.Concat(lists...) {
		if len(peers) < maxPeers && !slices.Contains(peers, p) {
			peers = append(peers, p)
		}
	}
	return peers
}
