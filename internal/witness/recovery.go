package witness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/token"
)

const (
	// recoveryPollInterval is how often Abandon sends a request.
	recoveryPollInterval = 500 * time.Millisecond
	// maxTransitTime is how long the last messages of a stopped daemon may take to reach the
	// witness. A message that takes longer only makes Abandon fail.
	maxTransitTime = time.Second
)

// A RecoveryRequest asks the witness about a cluster that `quorate recover` is about to replace.
type RecoveryRequest struct {
	Cluster fsm.ClusterID `json:"cluster"`
	// Keys and PreviousKeys are as in a RegisterRequest, but either may be empty.
	Keys         string `json:"keys,omitempty"`
	PreviousKeys string `json:"previous_keys,omitempty"`
	// LeaseWait is the time after which every lease has expired, as far as the sender knows.
	LeaseWait time.Duration `json:"lease_wait"`
	// Forget makes the witness delete the cluster, unless RecoveryResponse.Remaining is positive.
	Forget bool `json:"forget,omitempty"`
}

// A RecoveryResponse is the reply to a RecoveryRequest. It is zero if the witness does not serve
// the cluster.
type RecoveryResponse struct {
	// LastSender is the node from which the witness last received a message, Silence ago. If it is
	// zero, the witness has received nothing since it began to serve the cluster, Silence ago.
	LastSender fsm.InstanceID `json:"last_sender"`
	Silence    time.Duration  `json:"silence"`
	// Remaining is how much longer the silence must last before the witness forgets the cluster.
	Remaining time.Duration `json:"remaining"`
}

// ErrNoRecovery means that the witness runs a release that does not know RecoveryRequest.
var ErrNoRecovery = errors.New("the witness is too old to report whether another node is running")

// An ActiveError means that the witness still receives from a node of the cluster.
type ActiveError struct{ Node fsm.InstanceID }

func (e *ActiveError) Error() string {
	return "the witness still receives from instance " + e.Node.Short()
}

// Abandon makes the witness forget a cluster, so that it cannot form a majority with a node that
// returns later. The daemon on this host must be stopped. Abandon watches the cluster through the
// witness for at least req.LeaseWait, and returns an *ActiveError as soon as any node shows up. If
// the witness requires a longer silence, Abandon calls onDelay once with the additional time.
//
// If the witness accepts no connection in all that time, it counts as lost, and Abandon returns
// false and no error.
func Abandon(
	ctx context.Context, network peerlink.Network, t token.Witness, req RecoveryRequest,
	onDelay func(time.Duration),
) (forgotten bool, _ error) {
	start := time.Now()
	poll := time.NewTicker(recoveryPollInterval)
	defer poll.Stop()
	reached := false
	delayed := false
	for {
		elapsed := time.Since(start)
		req.Forget = elapsed >= req.LeaseWait
		resp, err := requestRecovery(ctx, network, t, req)
		lost := !reached && errors.Is(err, ErrConnect) && ctx.Err() == nil
		reached = reached || err == nil
		switch {
		case lost && req.Forget:
			return false, nil
		case lost: // the witness may still come back during the wait
		case err != nil:
			return false, err
		case req.Forget && resp.Remaining == 0:
			return true, nil
		case !resp.LastSender.IsZero() && resp.Silence+maxTransitTime < elapsed:
			return false, &ActiveError{resp.LastSender}
		case req.Forget && !delayed:
			delayed = true
			onDelay(resp.Remaining)
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

func requestRecovery(
	ctx context.Context, network peerlink.Network, t token.Witness, req RecoveryRequest,
) (RecoveryResponse, error) {
	resp, err := exchange(ctx, network, t, RegisterRequest{Recovery: &req})
	switch {
	case err != nil:
		return RecoveryResponse{}, err
	case resp.Recovery == nil:
		return RecoveryResponse{}, ErrNoRecovery
	case resp.Error != "":
		return RecoveryResponse{}, fmt.Errorf("the witness at %s rejects the recovery: %s", t.Addr, resp.Error)
	}
	return *resp.Recovery, nil
}
