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
type target struct {
	socket, config string
	cfg            *config.Config // what the file says, once it was read
}

// load reads the configuration file, once.
func (t *target) load() (_ *config.Config, err error) {
	if t.cfg == nil {
		t.cfg, err = config.Load(cmp.Or(t.config, defaultConfig))
	}
	return t.cfg, err
}

func (t *target) flags(c *cobra.Command) {
	c.Flags().StringVar(&t.socket, "socket", "", "socket of the daemon (default "+defaultSocket+")")
	c.Flags().StringVar(&t.config, "config", "", "configuration file that names the daemon's socket")
}

func (t *target) client() (*api.Client, error) {
	path := defaultSocket
	switch {
	case t.socket != "" && t.config != "":
		return nil, misuse("--socket and --config both say which daemon is meant: give one of them")
	case t.socket != "":
		path = t.socket
	case t.config != "":
		cfg, err := t.load()
		if err != nil {
			return nil, err
		}
		path = cfg.Socket
	}
	return api.NewClient(path, version), nil
}

// An asker gets an answer from the daemon. args are those of the command line.
type asker[T any] func(ctx context.Context, client *api.Client, args []string) (T, error)

// A question is a command that has one answer: of the daemon, and for people or as
// JSON.
type question[T any] struct {
	ask asker[T]
	// alone gets what can be said when no daemon answers, for the reason why; nil: only that.
	alone func(ctx context.Context, t *target, why error) (T, error)
	// text is the answer for people.
	text func(p *termui.Page, answer T)
	// json is the answer for programs; nil: the answer itself.
	json func(answer T) any
	// verdict is an error when an answer, which has been shown, is a failure all the same;
	// nil: none is.
	verdict func(answer T) error
}

// asking completes a command that asks the daemon: with the flags that say which daemon,
// and --json.
func asking[T any](c *cobra.Command, q question[T]) *cobra.Command {
	var t target
	c.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := t.client()
		if err != nil {
			return err
		}
		defer client.Close()
		answer, err := q.ask(cmd.Context(), client, args)
		if noted := noteVersion(cmd, client); noted != nil {
			return errors.Join(err, noted)
		}
		if q.alone != nil && (errors.Is(err, api.ErrNoDaemon) || errors.Is(err, api.ErrNoAnswer)) {
			answer, err = q.alone(cmd.Context(), &t, err)
		}
		if err != nil {
			return err
		}
		value := any(answer)
		if q.json != nil {
			value = q.json(answer)
		}
		if err := show(cmd, value, func(p *termui.Page) { q.text(p, answer) }); err != nil || q.verdict == nil {
			return err
		}
		return q.verdict(answer)
	}
	t.flags(c)
	jsonFlag(c)
	return c
}

// withoutArgs is for a question that is the same whatever the command line says.
func withoutArgs[T any](ask func(*api.Client, context.Context) (T, error)) asker[T] {
	return func(ctx context.Context, client *api.Client, _ []string) (T, error) { return ask(client, ctx) }
}

// noteVersion says once on stderr that the daemon is of another version, where that may
// be why something failed or is missing.
func noteVersion(cmd *cobra.Command, client *api.Client) error {
	if note := client.Difference(); note != "" {
		return write(cmd.ErrOrStderr(), "quorate: "+note+"\n")
	}
	return nil
}

var durationFlag = values.Flag // a duration on the command line may be typed as in the configuration file
