package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"

	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/quorate/quorate/cmd/quorate-services/internal/bootstrap"
	"github.com/quorate/quorate/internal/config"
)

const probePort = "7962" // where the kubelet probes the controller

// runValidate implements `quorate-services validate`, which the Helm chart runs as a Job before it
// changes any object.
func runValidate(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("validate takes the file TEMPLATE, followed by the flags of the controller")
	}
	template, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	c := newController()
	if err := c.validateFlags(args[1:]); err != nil {
		return fmt.Errorf("the Helm values under services are invalid: %w", err)
	}
	return bootstrap.Validate(ctx, c.namespace, template)
}

// validateFlags parses the controller's flags. It also rejects values with which the controller
// would start, but could not work.
func (c *controller) validateFlags(args []string) error {
	flags := flag.NewFlagSet("quorate-services", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	opts := c.defineFlags(flags)
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: write each flag as --name=value", flags.Arg(0))
	}
	if err := c.finishFlags(opts); err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(opts.httpAddr)
	if ip, err := netip.ParseAddr(cmp.Or(host, "::")); err != nil || ip.IsLoopback() || port != probePort {
		return fmt.Errorf("invalid --http %q: the probes need port %s of the node's address", opts.httpAddr, probePort)
	}
	if problems := content.IsLabelKey(c.class); len(problems) > 0 {
		return fmt.Errorf("invalid class %q: %s", c.class, problems[0])
	}
	for _, namespace := range c.poolNamespaces {
		if problems := validation.IsDNS1123Label(namespace); len(problems) > 0 {
			return fmt.Errorf("invalid --pool-namespaces %q: %s", namespace, problems[0])
		}
	}
	return c.validateGroupFlags()
}

// validateGroupFlags checks that the daemon accepts a group with the settings of the flags.
func (c *controller) validateGroupFlags() error {
	if c.part == "" {
		return errors.New("--part must not be empty, or the controller would delete the groups of config.vips")
	}
	if c.preemptDelay < 0 {
		return fmt.Errorf("invalid --preempt %s: use a positive duration such as 1m", c.preemptDelay)
	}
	sample := group{name: "sample", addr: netip.MustParseAddr("192.0.2.1")}
	sample.Interface = c.defaultInterface
	text := newPlan(c.planInput).renderConfig([]group{sample})
	if _, _, err := config.ParsePart(context.Background(), c.part, "flags", []byte(text)); err != nil {
		return fmt.Errorf("invalid --part, --interface, --preempt or --proxy-health: %w", err)
	}
	return nil
}
