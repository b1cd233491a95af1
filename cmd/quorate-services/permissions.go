package main

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/internal/util/syncx"
)

// The intervals between permission checks while nothing is missing, and otherwise.
const (
	permissionInterval      = 5 * time.Minute
	permissionRetryInterval = 10 * time.Second
)

// A permission is an RBAC rule that the controller uses.
type permission struct {
	verbs           []string
	group, resource string // resource can include a subresource, as in services/status
	namespace, name string // empty means all
	// What does not work without the permission. If it is empty, the controller cannot work at all.
	neededFor string
}

func (p permission) String() string {
	text := strings.Join(p.verbs, ", ") + " " + p.resource
	if p.group != "" {
		text += " (" + p.group + ")"
	}
	if p.name != "" {
		text += " named " + p.name
	}
	if p.namespace != "" {
		text += " in namespace " + p.namespace
	}
	return text
}

// permissions returns the permissions that the controller uses with its current flags.
func (c *controller) permissions() []permission {
	read := []string{"list", "watch"}
	list := []string{"list"}
	patch := []string{"patch"}
	create := []string{"create"}
	poolsNeededFor := ""
	if len(c.pools) > 0 {
		poolsNeededFor = "pools other than those in --pool"
	}
	const stateNeededFor = "keeping the last valid pools across restarts, and confining VIPs to interfaces"
	all := []permission{
		{verbs: read, resource: "services"},
		{verbs: read, resource: "nodes"},
		{verbs: read, resource: "namespaces"},
		{verbs: patch, resource: "services/status"},
		{verbs: create, group: "coordination.k8s.io", resource: "leases", namespace: c.namespace},
		{
			verbs:     []string{"get", "update"},
			group:     "coordination.k8s.io",
			resource:  "leases",
			namespace: c.namespace,
			name:      leaseName,
		},
		{verbs: list, group: "metallb.io", resource: "ipaddresspools", neededFor: poolsNeededFor},
		{verbs: list, group: "metallb.io", resource: "l2advertisements", neededFor: poolsNeededFor},
		{verbs: create, group: "events.k8s.io", resource: "events", neededFor: "events"},
		{
			verbs:     read,
			group:     "discovery.k8s.io",
			resource:  "endpointslices",
			neededFor: "moving Local Services off cordoned nodes, reporting them as down, and handling hostPorts",
		},
		{verbs: patch, group: "metallb.io", resource: "ipaddresspools/status", neededFor: "the status of pools"},
		{
			verbs:     []string{"list", "create", "patch", "delete"},
			group:     "metallb.io",
			resource:  "servicel2statuses",
			namespace: c.namespace,
			neededFor: "ServiceL2Status objects",
		},
		{verbs: create, resource: "configmaps", namespace: c.namespace, neededFor: stateNeededFor},
		{
			verbs:     []string{"get", "list", "watch", "patch"},
			resource:  "configmaps",
			namespace: c.namespace,
			name:      stateName,
			neededFor: stateNeededFor,
		},
	}
	if c.syncNodes {
		all = append(all, permission{
			verbs:     patch,
			resource:  "configmaps",
			namespace: c.namespace,
			name:      "quorate-members",
			neededFor: "--nodes",
		})
		const leaveNeededFor = "giving up the vote of a node that leaves the DaemonSet"
		get := []string{"get"}
		all = append(all,
			permission{verbs: get, resource: "pods", namespace: c.namespace, neededFor: leaveNeededFor},
			permission{verbs: get, group: "apps", resource: "daemonsets", namespace: c.namespace, neededFor: leaveNeededFor},
		)
	}
	return all
}

// missingPermissions lists the permissions that the controller lacks, each with the denied verbs.
type missingPermissions []permission

// lacks reports whether a permission for the resource is missing.
func (m missingPermissions) lacks(resource, name string) bool {
	return slices.ContainsFunc(m, func(p permission) bool { return p.resource == resource && p.name == name })
}

// required returns an error that names the missing permissions that the controller cannot work
// without, or nil if there are none.
func (m missingPermissions) required() error {
	var names []string
	for _, p := range m {
		if p.neededFor == "" {
			names = append(names, p.String())
		}
	}
	if names == nil {
		return nil
	}
	return fmt.Errorf("missing RBAC permissions: %s. Apply the manifests or the Helm chart of this version",
		strings.Join(names, "; "))
}

// checkPermissions asks the API server which permissions the controller lacks. Every authenticated
// account may make such requests.
func (c *controller) checkPermissions(ctx context.Context) (missing missingPermissions, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()
	for _, p := range c.permissions() {
		var denied []string
		resource, subresource, _ := strings.Cut(p.resource, "/")
		for _, verb := range p.verbs {
			request := &authorizationv1.SelfSubjectAccessReview{}
			request.Spec.ResourceAttributes = &authorizationv1.ResourceAttributes{
				Verb:        verb,
				Group:       p.group,
				Resource:    resource,
				Subresource: subresource,
				Namespace:   p.namespace,
				Name:        p.name,
			}
			review, err := c.kube.AuthorizationV1().SelfSubjectAccessReviews().Create(ctx, request,
				metav1.CreateOptions{})
			if err != nil {
				return nil, err
			}
			if !review.Status.Allowed {
				denied = append(denied, verb)
			}
		}
		p.verbs = denied
		if denied != nil {
			missing = append(missing, p)
		}
	}
	return missing, nil
}

// watchPermissions keeps c.missing up to date until ctx is canceled, and logs every change.
func (c *controller) watchPermissions(ctx context.Context) {
	for wait, logged := time.Duration(0), ""; syncx.Sleep(ctx, wait); {
		missing, err := c.checkPermissions(ctx)
		if err != nil {
			wait = leaseWatchInterval // the informers already log that the API server is unreachable
			continue
		}
		c.missing.Store(&missing)
		c.changed.Notify()
		wait = permissionInterval
		if len(missing) > 0 {
			wait = permissionRetryInterval
		}
		text := fmt.Sprint(missing)
		if text == logged {
			continue
		}
		logged = text
		if err := missing.required(); err != nil {
			slog.Error("the controller cannot work", "error", err)
		}
		for _, p := range missing {
			if p.neededFor != "" {
				slog.Warn("missing RBAC permission; apply the manifests or the Helm chart of this version",
					"permission", p.String(), "needed_for", p.neededFor)
			}
		}
	}
}
