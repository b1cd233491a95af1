package nodestatus

// LANLoss describes packet loss on an interface of the reporting node that carries VIPs.
type LANLoss struct {
	Interface string   `json:"interface"` // The name of the interface.
	Peers     []string `json:"peers"`     // The nodes to or from which packets are lost.
	// The highest fraction of the packets to one of those nodes that were lost, from 0 to 1.
	LossOut float64 `json:"loss_out"`
	// The highest fraction of the packets from one of those nodes that were lost.
	LossIn float64 `json:"loss_in"`
}
