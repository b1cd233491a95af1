package nodestatus

// MaxFormerVIPs is the maximum length of FormerVIPs.Addresses.
const MaxFormerVIPs = 64

// FormerVIPs lists addresses that a host still blocks after their removal from the cluster
// configuration.
type FormerVIPs struct {
	Count     int      `json:"count"`     // Number of such addresses.
	Addresses []string `json:"addresses"` // The lowest 64 of them, in ascending order.
	// The fence's list is full, so this host cannot block a new VIP, and holds no group that has one.
	Full bool `json:"full,omitempty"`
}
