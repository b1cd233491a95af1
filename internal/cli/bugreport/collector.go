package bugreport

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/redact"
)

// A collector holds the state that the files of one report share.
type collector struct {
	Source
	ctx            context.Context // bounds the collection of all files
	redactor       redact.Redactor
	config         *config.Config
	redactedConfig config.Config // config with its secrets redacted
	configErr      error
	status         nodestatus.Status
	statusErr      error
}

func (col *collector) archiveFiles() []archiveFile {
	probe := sync.OnceValues(col.runDoctor)
	state := sync.OnceValues(col.redactedState)
	all := []archiveFile{
		{"status.txt", "output of quorate status", func() (any, error) {
			if col.statusErr != nil {
				return nil, col.statusErr
			}
			return func(p *termui.Page) { col.RenderStatus(p, col.status) }, nil
		}},
		{"status.json", "output of quorate status --json", func() (any, error) { return col.status, col.statusErr }},
		{"doctor.txt", "output of quorate doctor", func() (any, error) {
			s, err := probe()
			if err != nil {
				return nil, err
			}
			return func(p *termui.Page) { render.WriteDoctor(p, s.Report) }, nil
		}},
		{"nodes.json", "each node's report on its kernel, its interfaces and the cluster", func() (any, error) {
			s, err := probe()
			return s.Answers, errors.Join(err, unreachableNodesError(s.Answers))
		}},
		{"config.yaml", "the configuration file, as parsed", func() (any, error) {
			if col.configErr != nil {
				return nil, col.configErr
			}
			text := config.Render(col.redactedConfig)
			if at := col.config.Witness.Addr; at.IsValid() {
				text = fmt.Appendf(text, "# The token of the witness at %s is omitted.\n", at)
			}
			return text, nil
		}},
		{"document.yaml", "the cluster configuration: groups, health checks and hooks", func() (any, error) {
			st, err := state()
			if err != nil {
				return nil, err
			}
			return config.RenderDocument(st.Document), nil
		}},
		{"state.json", "the replicated state: nodes, owners, revisions and failover timings",
			func() (any, error) { return state() }},
		{"timing.json", "all timeouts and how they are derived", func() (any, error) {
			st, err := state()
			if err != nil {
				return nil, err
			}
			return timing.NewReport(col.status, st.Document), nil
		}},
		{"vrrp.json", "local and external VRRP routers", func() (any, error) { return col.Client.VRRP(col.ctx) }},
		{"events.txt", "the daemon's most recent internal events and its decision on each", func() (any, error) {
			return col.Client.CoreTrace(col.ctx)
		}},
		{"stacks.txt", "the daemon's goroutine stacks", func() (any, error) {
			text, err := col.Client.Stacks(col.ctx)
			return stackArgsPattern.ReplaceAll(text, []byte("$1(…)")), err
		}},
		{"log.txt", "the end of the daemon's log", col.collectJournal},
		{"host.txt", "this host: load, memory, addresses, routes, rules, queues", col.collectHostInfo},
		{"process.txt", "the kernel's view of the daemon's threads", col.collectProcessInfo},
	}
	if col.statusErr != nil {
		all = append(all, archiveFile{"left.json", "why the daemon exited, and the state that it left on this host",
			func() (any, error) { return stale.InspectWithoutSecrets(col.ConfigFile), nil }})
	}
	return all
}

// redactedState returns the cluster's replicated state with its secrets redacted.
func (col *collector) redactedState() (*fsm.State, error) {
	st, err := col.Client.State(col.ctx)
	if err != nil {
		return nil, err
	}
	return new(redact.Copy(&col.redactor, *st)), nil
}

// runDoctor runs the doctor probe on all nodes. If the daemon does not respond, it examines only
// this host.
func (col *collector) runDoctor() (api.DoctorResponse, error) {
	s, err := col.Client.Doctor(col.ctx, api.DoctorRequest{Full: true})
	if err == nil || col.configErr != nil {
		removeProgramOutput(s.Answers)
		return s, err
	}
	s.Report, err = admin.DiagnoseHost(col.ctx, col.config, col.Version, err)
	s.Answers = s.Report.Answers
	return s, err
}

// removeProgramOutput removes the output of health checks from the nodes' replies. A program can print
// anything, and the bundle confines its output to the log.
func removeProgramOutput(replies []doctor.Reply) {
	for _, a := range replies {
		if a.Facts != nil && a.Facts.Status != nil {
			*a.Facts.Status = a.Facts.Status.WithoutOutput()
		}
	}
}

// unreachableNodesError returns an error that lists the nodes which did not respond, or nil if all
// did.
func unreachableNodesError(all []doctor.Reply) (err error) {
	for _, a := range all {
		if a.Facts == nil {
			err = errors.Join(err, fmt.Errorf("%s did not respond: %s", a.Name, a.Problem))
		}
	}
	return err
}

// stackArgsPattern matches the function arguments in a stack dump. They are raw memory words, which
// can contain fragments of a secret.
var stackArgsPattern = regexp.MustCompile(`(?m)^([^\s].*)\(.*\)$`)
