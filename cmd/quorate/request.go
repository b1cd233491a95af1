package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/termui"
)

// The default paths for finding the daemon. They are variables so that tests can run the examples
// in the help texts unmodified.
var (
	// defaultConfig is the configuration file that the packages install.
	defaultConfig = config.DefaultFile
	defaultSocket = config.DefaultSocket
)

// A daemonTarget selects the local daemon that a command talks to, by --socket or --config.
type daemonTarget struct {
	socket, configFile string
	cfg                *config.Config // cached by loadConfig
}

// loadConfig reads the configuration file and caches the result.
func (t *daemonTarget) loadConfig() (_ *config.Config, err error) {
	if t.cfg == nil {
		t.cfg, err = config.LoadAllowingUnknownAddress(cmp.Or(t.configFile, defaultConfig))
	}
	return t.cfg, err
}

func (t *daemonTarget) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&t.socket, "socket", "", "socket of the daemon (default "+defaultSocket+")")
	c.Flags().StringVar(&t.configFile, "config", "", "configuration file from which to read the socket path")
}

func (t *daemonTarget) newClient() (*api.Client, error) {
	path := defaultSocket
	switch {
	case t.socket != "" && t.configFile != "":
		return nil, usageErrorf("--socket and --config cannot be used together")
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

// A requestFunc sends a command's request to the daemon and returns the result. args are the
// positional command line arguments.
type requestFunc[T any] func(ctx context.Context, client *api.Client, args []string) (T, error)

// A daemonCommand describes a command that gets one result from the daemon and prints it as text or
// JSON.
type daemonCommand[T any] struct {
	request requestFunc[T]
	// offline produces a result when the daemon does not respond; cause is the error from the
	// request. If offline is nil, the command fails with that error.
	offline func(ctx context.Context, t *daemonTarget, cause error) (T, error)
	// invalidFile produces a result when the file in --config has errors, so that the daemon's socket
	// is unknown. If invalidFile is nil, the command fails with those errors.
	invalidFile func(config.Errors) T
	// render writes the result as human-readable text.
	render func(p *termui.Page, result T)
	// jsonValue returns the value to print with --json. If it is nil, the result itself is printed.
	jsonValue func(result T) any
	// exitErr is called after the result is printed, and returns an error if the command should
	// still exit with a failure. It may be nil.
	exitErr func(result T) error
}

// bindDaemonCommand makes c run dc, adds the --socket, --config and --json flags, and returns c.
func bindDaemonCommand[T any](c *cobra.Command, dc daemonCommand[T]) *cobra.Command {
	var t daemonTarget
	c.RunE = func(cmd *cobra.Command, args []string) error {
		result, err := dc.fetch(cmd, &t, args)
		if err != nil {
			return err
		}
		value := any(result)
		if dc.jsonValue != nil {
			value = dc.jsonValue(result)
		}
		err = printResult(cmd, value, func(p *termui.Page) { dc.render(p, result) })
		if err != nil || dc.exitErr == nil {
			return err
		}
		return dc.exitErr(result)
	}
	t.addFlags(c)
	addJSONFlag(c)
	return c
}

// fetch returns the command's result, from the daemon if possible.
func (dc daemonCommand[T]) fetch(cmd *cobra.Command, t *daemonTarget, args []string) (none T, _ error) {
	client, err := t.newClient()
	if errs, invalid := errors.AsType[config.Errors](err); invalid && dc.invalidFile != nil {
		return dc.invalidFile(errs), nil
	}
	if err != nil {
		return none, err
	}
	defer client.Close()
	result, err := dc.request(cmd.Context(), client, args)
	if warnErr := warnVersionMismatch(cmd, client); warnErr != nil {
		return none, errors.Join(err, warnErr)
	}
	if dc.offline != nil && (errors.Is(err, api.ErrNoDaemon) || errors.Is(err, api.ErrNoResponse)) {
		return dc.offline(cmd.Context(), t, err)
	}
	return result, err
}

// ignoreArgs adapts a client method that takes no arguments to a requestFunc.
func ignoreArgs[T any](call func(*api.Client, context.Context) (T, error)) requestFunc[T] {
	return func(ctx context.Context, client *api.Client, _ []string) (T, error) { return call(client, ctx) }
}

// warnVersionMismatch prints a warning to stderr if the daemon runs a different version and the
// difference may explain a failure or missing output.
func warnVersionMismatch(cmd *cobra.Command, client *api.Client) error {
	if note := client.VersionMismatch(); note != "" {
		return writeOutput(cmd.ErrOrStderr(), "quorate: "+note+"\n")
	}
	return nil
}

// durationFlag returns a flag value that parses durations with the syntax of the configuration
// file.
var durationFlag = values.NewDurationFlag
