package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/util/termui"
)

// Where a daemon is looked for when nothing is said. They are variables because the
// tests run the examples of the help texts as they stand.
var (
	// defaultConfig is the configuration file that the packages install.
	defaultConfig = "/etc/quorate/quorate.yaml"
	defaultSocket = config.DefaultSocket
)

// A target says which daemon of this host a command asks.
type daemonTarget struct {
	socket, configFile string
	cfg                *config.Config // what the file says, once it was read
}

// load reads the configuration file, once.
func (t *daemonTarget) loadConfig() (_ *config.Config, err error) {
	if t.cfg == nil {
		t.cfg, err = config.Load(cmp.Or(t.configFile, defaultConfig))
	}
	return t.cfg, err
}

func (t *daemonTarget) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&t.socket, "socket", "", "socket of the daemon (default "+defaultSocket+")")
	c.Flags().StringVar(&t.configFile, "config", "", "configuration file that names the daemon's socket")
}

func (t *daemonTarget) newClient() (*api.Client, error) {
	path := defaultSocket
	switch {
	case t.socket != "" && t.configFile != "":
		return nil, usageErrorf("--socket and --config both say which daemon is meant: give one of them")
	case t.socket != "":
		path = t.socket
	case t.configFile != "":
		cfg, err := t.loadConfig()
		if err != nil {
			return nil, err
		}
		path = cfg.Socket
	}
	return api.NewClient(path, version), nil
}

// An asker gets an answer from the daemon. args are those of the command line.
type requestFunc[T any] func(ctx context.Context, client *api.Client, args []string) (T, error)

// A question is a command that has one answer: of the daemon, and for people or as
// JSON.
type daemonCommand[T any] struct {
	request requestFunc[T]
	// alone gets what can be said when no daemon answers, for the reason why; nil: only that.
	offline func(ctx context.Context, t *daemonTarget, why error) (T, error)
	// text is the answer for people.
	render func(p *termui.Page, answer T)
	// json is the answer for programs; nil: the answer itself.
	jsonValue func(answer T) any
	// verdict is an error when an answer, which has been shown, is a failure all the same;
	// nil: none is.
	exitErr func(answer T) error
}

// asking completes a command that asks the daemon: with the flags that say which daemon,
// and --json.
func bindDaemonCommand[T any](c *cobra.Command, dc daemonCommand[T]) *cobra.Command {
	var t daemonTarget
	c.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := t.newClient()
		if err != nil {
			return err
		}
		defer client.Close()
		result, err := dc.request(cmd.Context(), client, args)
		if warnErr := warnVersionMismatch(cmd, client); warnErr != nil {
			return errors.Join(err, warnErr)
		}
		if dc.offline != nil && (errors.Is(err, api.ErrNoDaemon) || errors.Is(err, api.ErrNoResponse)) {
			result, err = dc.offline(cmd.Context(), &t, err)
		}
		if err != nil {
			return err
		}
		value := any(result)
		if dc.jsonValue != nil {
			value = dc.jsonValue(result)
		}
		if err := printResult(cmd, value, func(p *termui.Page) { dc.render(p, result) }); err != nil || dc.exitErr == nil {
			return err
		}
		return dc.exitErr(result)
	}
	t.addFlags(c)
	addJSONFlag(c)
	return c
}

// withoutArgs is for a question that is the same whatever the command line says.
func ignoreArgs[T any](call func(*api.Client, context.Context) (T, error)) requestFunc[T] {
	return func(ctx context.Context, client *api.Client, _ []string) (T, error) { return call(client, ctx) }
}

// noteVersion says once on stderr that the daemon is of another version, where that may
// be why something failed or is missing.
func warnVersionMismatch(cmd *cobra.Command, client *api.Client) error {
	if note := client.VersionMismatch(); note != "" {
		return writeOutput(cmd.ErrOrStderr(), "quorate: "+note+"\n")
	}
	return nil
}

var durationFlag = values.NewDurationFlag // a duration on the command line may be typed as in the configuration file
