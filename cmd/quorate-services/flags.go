package main

import (
	"flag"
	"fmt"
	"net/url"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
)

// options holds the flags that are not fields of the controller.
type options struct {
	poolNamespaces string
	voterSelector  string
	socket         string
	kubeconfig     string
	httpAddr       string
}

// defineFlags defines the controller's flags. Call finishFlags after parsing them.
func (c *controller) defineFlags(flags *flag.FlagSet) *options {
	opts := new(options)
	flags.Func("pool", "prefixes and ranges to assign to Services, such as 10.0.0.208/28,2001:db8::/120. "+
		"With a NAME= prefix, only to Services that request that pool. Can be repeated", c.pools.Set)
	flags.StringVar(&c.class, "class", "quorate/vip", "the loadBalancerClass of the Services to manage")
	flags.BoolVar(&c.serveUnclassed, "unclassed", false, "also manage Services without a loadBalancerClass")
	flags.BoolVar(&c.ignoreExcludeLabel, "ignore-exclude-lb", false,
		"also use nodes with the label node.kubernetes.io/exclude-from-external-load-balancers")
	flags.StringVar(&c.part, "part", service.DefaultPart, "the part of the cluster configuration to write")
	flags.StringVar(&c.defaultInterface, "interface", "",
		"the network interface for VIPs from --pool (default: the one whose subnet contains the VIP)")
	flags.DurationVar(&c.preemptDelay, "preempt", 0,
		"rebalance VIPs to a node this long after it returns (default: no failback)")
	flags.BoolVar(&c.syncNodes, "nodes", false,
		"remove members whose Kubernetes node was deleted, and take the votes of nodes that are cordoned, departing, "+
			"or no longer selected by the DaemonSet")
	flags.StringVar(&opts.voterSelector, "voter-selector", defaultVoterSelector,
		"with --nodes, a label selector for the nodes that get the seven votes first. Empty prefers no node")
	flags.StringVar(&c.namespace, "namespace", "quorate", "the namespace for the controller's own objects")
	flags.StringVar(&c.proxyHealthURL, "proxy-health", "http://127.0.0.1:10256/healthz",
		"the URL of kube-proxy's health endpoint; VIPs avoid nodes on which it fails. Empty disables the health check")
	flags.StringVar(&opts.poolNamespaces, "pool-namespaces", "metallb-system",
		"comma-separated namespaces to read IPAddressPools and L2Advertisements from, in addition to --namespace")
	flags.StringVar(&opts.socket, "socket", "/run/quorate/quorate.sock", "the path of the daemon's socket")
	flags.StringVar(&opts.kubeconfig, "kubeconfig", "",
		"the path of a kubeconfig file (default: the pod's service account)")
	flags.StringVar(&opts.httpAddr, "http", "",
		"the address on which to serve metrics and the readiness probe, such as 10.0.0.21:7962")
	return opts
}

// finishFlags validates the parsed flags, and derives the remaining settings from them.
func (c *controller) finishFlags(opts *options) error {
	if u, err := url.Parse(c.proxyHealthURL); c.proxyHealthURL != "" &&
		(err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		return fmt.Errorf("invalid --proxy-health %q: use a URL such as http://127.0.0.1:10256/healthz",
			c.proxyHealthURL)
	}
	selector, err := labels.Parse(opts.voterSelector)
	if err != nil {
		return fmt.Errorf("invalid --voter-selector %q (Helm value services.voterSelector): use a label selector "+
			"such as pool=system: %w", opts.voterSelector, err)
	}
	c.voterSelector = selector
	c.poolNamespaces = strings.Fields(strings.ReplaceAll(opts.poolNamespaces, ",", " "))
	return nil
}
