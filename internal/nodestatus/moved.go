package nodestatus

// MovedVoter is a voter that replies at a new address, and not at the one that the cluster has on
// record.
type MovedVoter struct {
	Name       string `json:"name"`        // Name of the node.
	OldAddress string `json:"old_address"` // Host and port that the cluster has on record.
	Address    string `json:"address"`     // Host and port at which the node runs now.
}
