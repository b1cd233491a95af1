package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	leaseName          = "quorate-services"
	leaseDuration      = 8 * time.Second
	leaseRenewTimeout  = 5 * time.Second
	leaseRetryInterval = time.Second
	// If the Lease is not written for this long, no instance is eligible to hold it.
	leaseVacancyTimeout = leaseDuration + 4*leaseRetryInterval
	leaseWatchInterval  = 2 * time.Second
)

// setEligible records whether this instance can act as the elected writer.
func (c *controller) setEligible(eligible bool) {
	if c.eligible.Swap(eligible) != eligible {
		c.eligibilityChanged.Notify()
	}
}

// awaitEligibility waits until the eligibility of this instance is want. It returns false if ctx is
// canceled first.
func (c *controller) awaitEligibility(ctx context.Context, want bool) bool {
	for c.eligible.Load() != want {
		select {
		case <-c.eligibilityChanged:
		case <-ctx.Done():
			return false
		}
	}
	return ctx.Err() == nil
}

// runLeaderElection competes for a Kubernetes Lease until ctx is canceled, so that only one
// instance writes at a time. An instance competes only while it is eligible.
func (c *controller) runLeaderElection(ctx context.Context) {
	name, _ := os.Hostname()
	lock := &resourcelock.LeaseLock{
		LeaseMeta:  metav1.ObjectMeta{Namespace: c.namespace, Name: leaseName},
		Client:     c.kube.CoordinationV1(),
		LockConfig: resourcelock.ResourceLockConfig{Identity: name + "-" + rand.Text()},
	}
	for c.awaitEligibility(ctx, true) {
		termCtx, resign := context.WithCancel(ctx)
		go func() {
			c.awaitEligibility(termCtx, false)
			resign()
		}()
		leaderelection.RunOrDie(termCtx, leaderelection.LeaderElectionConfig{
			Lock:            lock,
			LeaseDuration:   leaseDuration,
			RenewDeadline:   leaseRenewTimeout,
			RetryPeriod:     leaseRetryInterval,
			ReleaseOnCancel: true,
			Callbacks:       leaderelection.LeaderCallbacks{OnStartedLeading: c.lead, OnStoppedLeading: func() {}},
		})
		resign()
		syncx.Sleep(ctx, leaseRetryInterval)
	}
}

// lead marks this instance as the elected writer until ctx is canceled.
func (c *controller) lead(ctx context.Context) {
	c.stateIsStale.Store(true)
	c.isLeader.Store(true)
	c.changed.Notify()
	go c.warnAboutBGP(ctx)
	<-ctx.Done()
	c.isLeader.Store(false)
}

// A leaseWatch detects that the Lease is no longer being renewed. It compares resource versions
// instead of timestamps, so that it does not depend on the clocks of other hosts.
type leaseWatch struct {
	version            string
	changedAt, checked time.Time
}

// observe records the resource version of the Lease, and reports whether the Lease is vacant.
func (w *leaseWatch) observe(now time.Time, version string) bool {
	if w.changedAt.IsZero() || version != w.version {
		w.version = version
		w.changedAt = now
	}
	return now.Sub(w.changedAt) >= leaseVacancyTimeout
}

// reportIfNoQuorum runs on an instance whose daemon has no quorum or is not running. If the Lease
// stays vacant, the same is true of every instance that can reach the API server, and the Services
// are reported as down. Several instances may do so at once; they write the same condition.
func (c *controller) reportIfNoQuorum(ctx context.Context) error {
	if !c.cachesSynced() || time.Since(c.leaseWatch.checked) < leaseWatchInterval {
		return nil
	}
	c.leaseWatch.checked = time.Now()
	getCtx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	version := ""
	lease, err := c.kube.CoordinationV1().Leases(c.namespace).Get(getCtx, leaseName, metav1.GetOptions{})
	if err == nil {
		version = lease.ResourceVersion
	} else if !apierrors.IsNotFound(err) {
		// The other instances need time to renew the Lease when the API server returns.
		c.leaseWatch.changedAt = time.Time{}
		c.snapshot.Store(nil)
		return fmt.Errorf("read Lease %s/%s: %w", c.namespace, leaseName, err)
	}
	if vacant := c.leaseWatch.observe(time.Now(), version); !vacant {
		c.snapshot.Store(nil)
		return nil
	}
	return c.reportOutage(ctx, nodestatus.Status{}, "NoQuorum",
		"no quorate node that can reach the API server has a quorum, and VIPs are down without one. "+
			"Run `quorate status` in a quorate pod")
}
