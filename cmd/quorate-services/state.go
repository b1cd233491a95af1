package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/quorate/quorate/cmd/quorate-services/internal/firewall"
	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
)

// The name of the ConfigMap that stores the savedState, and the key within it.
const (
	stateName = "quorate-services-state"
	stateKey  = "state.json"
)

// savedState is what the elected instance needs to know about the past, so that an invalid or
// conflicting edit disturbs no running Service, even after a restart. Losing it moves no VIP from
// one Service to another, because the cluster configuration and the statuses record those.
type savedState struct {
	pool.Config
	Sharers map[types.UID]sharer `json:"sharers,omitempty"`
	Subnets subnetTable          `json:"subnets,omitempty"`
	// Every instance reads the interfaces, to write its host's ARP rules.
	interfaceTable
	// The VIPs for which members are passed over for an avoided one; see neededNodes.
	LastResorts map[netip.Addr]bool `json:"lastResorts,omitempty"`
	// Every instance reads the latest request, to close the ports of new VIPs.
	Close firewall.CloseRequest `json:"close,omitzero"`
}

// loadState reads the saved state when this instance takes over as the elected writer. Without
// permission to read it, the instance continues with the state that it has in memory.
func (c *controller) loadState(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	cm, err := c.kube.CoreV1().ConfigMaps(c.namespace).Get(ctx, stateName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		c.writer.savedText = ""
		return nil
	}
	if err != nil {
		return fmt.Errorf("read ConfigMap %s/%s: %w", c.namespace, stateName, err)
	}
	c.writer.state = savedState{}
	c.writer.savedText = cm.Data[stateKey]
	if err := json.Unmarshal([]byte(c.writer.savedText), &c.writer.state); err != nil {
		slog.Warn("ignoring invalid saved state", "configmap", stateName, "error", err)
		c.writer.state = savedState{}
		return nil
	}
	c.writer.poolsKnown = true
	return nil
}

// saveState records the outcome of an applied plan, and stores the state if it has changed.
func (c *controller) saveState(ctx context.Context, pl *plan, groups []group) error {
	c.writer.state.Sharers = pl.nextSharers()
	c.writer.state.interfaceTable = newInterfaceTable(groups)
	c.recordPassedOver(pl)
	return c.writeState(ctx)
}

// writeState stores the state if it has changed.
func (c *controller) writeState(ctx context.Context) error {
	text, err := json.Marshal(c.writer.state)
	if err != nil || string(text) == c.writer.savedText {
		return err
	}
	err = c.applyObject(ctx, corev1.SchemeGroupVersion.WithResource("configmaps"), "ConfigMap", stateName, jsonObject{},
		"data", jsonObject{stateKey: string(text)})
	if err != nil {
		return fmt.Errorf("write ConfigMap %s/%s: %w", c.namespace, stateName, err)
	}
	c.writer.savedText = string(text)
	return nil
}

// watchState starts the informer for the ConfigMap with the saved state.
func (c *controller) watchState(ctx context.Context) *optionalCache {
	byName := fields.OneTermEqualSelector("metadata.name", stateName)
	return startInformer(ctx, cache.InformerOptions{
		ObjectType:    &corev1.ConfigMap{},
		ListerWatcher: cache.NewListWatchFromClient(c.kube.CoreV1().RESTClient(), "configmaps", c.namespace, byName),
		Handler:       onChange(func(any) { c.changed.Notify() }),
	})
}

// A stateCache holds what every instance needs from the watched ConfigMap.
type stateCache struct {
	data       map[string]string
	interfaces *interfaceTable // nil if they are not known
	request    firewall.CloseRequest
}

// refresh updates c from the informer's cache.
func (c *stateCache) refresh(watched *optionalCache) {
	if !watched.isReady() {
		return
	}
	for _, cm := range listCached[corev1.ConfigMap](watched) {
		unchanged := cm.Data[stateKey] == c.data[stateKey]
		c.data = cm.Data
		if unchanged {
			continue
		}
		var state savedState
		if err := json.Unmarshal([]byte(cm.Data[stateKey]), &state); err == nil {
			c.interfaces = &state.interfaceTable
			c.request = state.Close
		}
	}
}
