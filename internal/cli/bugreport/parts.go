package bugreport

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/doctortext"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/util/redact"
	"github.com/quorate/quorate/internal/util/termui"
)

// A gathering has what several parts of a report use.
type gathering struct {
	Source
	ctx       context.Context // of all parts
	hide      redact.Hider
	config    *config.Config
	clean     config.Config // the configuration without secrets
	configErr error
	status    core.Status
	statusErr error
}

func (g *gathering) parts() []part {
	survey := sync.OnceValues(g.survey)
	state := sync.OnceValues(g.state)
	all := []part{
		{"status.txt", "what quorate status says", func() (any, error) {
			if g.statusErr != nil {
				return nil, g.statusErr
			}
			return func(p *termui.Page) { g.Status(p, g.status) }, nil
		}},
		{"status.json", "the same, with all fields", func() (any, error) { return g.status, g.statusErr }},
		{"doctor.txt", "what quorate doctor finds", func() (any, error) {
			s, err := survey()
			if err != nil {
				return nil, err
			}
			return func(p *termui.Page) { doctortext.Write(p, s.Report) }, nil
		}},
		{"nodes.json", "what each node says of itself, its kernel, its devices and the cluster", func() (any, error) {
			s, err := survey()
			return s.Answers, errors.Join(err, silent(s.Answers))
		}},
		{"config.yaml", "the configuration file, as it was understood", func() (any, error) {
			if g.configErr != nil {
				return nil, g.configErr
			}
			text := config.Render(g.clean)
			if at := g.config.Witness.At; at.IsValid() {
				text = fmt.Appendf(text, "# The line of the witness at %s is left out.\n", at)
			}
			return text, nil
		}},
		{"document.yaml", "the groups, checks and hooks that the cluster goes by", func() (any, error) {
			st, err := state()
			if err != nil {
				return nil, err
			}
			return config.RenderDocument(st.Document), nil
		}},
		{"state.json", "the replicated state: nodes, owners, revisions, and how long each change took", func() (any, error) { return state() }},
		{"timing.json", "every timeout, and what it follows from", func() (any, error) {
			st, err := state()
			if err != nil {
				return nil, err
			}
			return timing.Of(g.status, st.Document), nil
		}},
		{"vrrp.json", "the VRRP routers that are heard", func() (any, error) { return g.Client.VRRP(g.ctx) }},
		{"events.txt", "what the node heard last, and what it decided at each event", func() (any, error) { return g.Client.Core(g.ctx) }},
		{"stacks.txt", "what each goroutine of the daemon does", func() (any, error) {
			text, err := g.Client.Stacks(g.ctx)
			return arguments.ReplaceAll(text, []byte("$1(…)")), err
		}},
		{"log.txt", "the end of the daemon's log", g.journal},
		{"host.txt", "this host: load, memory, addresses, routes, rules, queues", g.hostFacts},
		{"process.txt", "what the kernel says of the daemon's process", g.process},
	}
	if g.statusErr != nil {
		all = append(all, part{"left.json", "why the daemon ended, and what it left on the host", func() (any, error) {
			return stale.Look(g.Config, ""), nil
		}})
	}
	return all
}

// state returns the cluster's replicated state, without secrets.
func (g *gathering) state() (*fsm.State, error) {
	st, err := g.Client.State(g.ctx)
	if err != nil {
		return nil, err
	}
	return new(redact.Of(&g.hide, *st)), nil
}

// survey asks all nodes about themselves. If the daemon does not answer, it examines only this host.
func (g *gathering) survey() (api.Survey, error) {
	s, err := g.Client.Doctor(g.ctx, api.DoctorRequest{Full: true})
	if err == nil || g.configErr != nil {
		return s, err
	}
	s.Report, err = admin.ExamineHost(g.ctx, g.config, g.Version, err)
	s.Answers = s.Report.Answers
	return s, err
}

// silent returns an error that names the nodes that did not answer.
func silent(all []doctor.Answer) (err error) {
	for _, a := range all {
		if a.Facts == nil {
			err = errors.Join(err, fmt.Errorf("%s does not answer: %s", a.Name, a.Problem))
		}
	}
	return err
}

// arguments finds the arguments of functions in the stacks. They are words of memory, and can contain parts of a
// secret.
var arguments = regexp.MustCompile(`(?m)^([^\s].*)\(.*\)$`)
