package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

// Orders change what the cluster has to do, and tell what was ordered before.
type Commands struct{ *Node }

// Drain keeps a node from owning groups, or allows it again.
func (n Commands) Drain(ctx context.Context, node string, drained bool, user string) error {
	return n.Agent.Drain(ctx, node, drained, n.formatRequester(user))
}

// Remove removes a node from the cluster for good.
func (n Commands) Remove(ctx context.Context, req api.NodeRequest, user string) error {
	return n.Agent.Remove(ctx, core.Removal{Node: req.Node, Force: req.Force, Stopped: req.Stopped, By: n.formatRequester(user)})
}

// Apply replaces a part of the document by that of a configuration file.
func (n Commands) Apply(ctx context.Context, req api.ApplyRequest, user string) (none api.Applied, err error) {
	st, err := n.Member.State()
	if err != nil {
		return none, err
	}
	doc, addPosition, err := config.ParsePart(req.Part, req.Name, []byte(req.Text))
	if err != nil {
		return none, err
	}
	// Earlier documents are not checked for this, because a node in them may have been removed.
	if err := st.CheckNodes(doc); err != nil {
		return none, err
	}
	return n.applyChange(ctx, configChange{doc, req.BaseRevision, req.DryRun, user, n.formatRequester(user), addPosition})
}

// Rollback replaces a part of the document by an earlier one.
func (n Commands) Rollback(ctx context.Context, req api.RollbackRequest, user string) (api.Applied, error) {
	r, err := n.lookupRevision(req.Revision)
	if err != nil {
		return api.Applied{}, err
	}
	by := fmt.Sprintf("%s (rollback to %d)", n.formatRequester(user), req.Revision)
	return n.applyChange(ctx, configChange{r.Document.Only(req.Part), req.BaseRevision, req.DryRun, user, by, withoutPosition})
}

func withoutPosition(problem string) string { return problem }

// A replacement is a part of a document that somebody wants instead of that of revision seen. Zero stands for the present revision.
type configChange struct {
	doc          fsm.Document // only its part counts
	baseRevision uint64
	dryRun       bool
	user, by     string
	addPosition  func(problem string) string // with its line, if the document comes from a file
}

// replace asks every node that is heard about a document, and commits it if none has an objection. It changes all or nothing. If
// the same part is changed meanwhile, this is refused. If another part is, it is done again with that.
func (n Commands) applyChange(ctx context.Context, r configChange) (out api.Applied, err error) {
	by := r.by
	if r.doc.Part != "" {
		by += " (part " + r.doc.Part + ")"
	}
	cmd, err := n.Agent.PlanApply(ctx, r.doc, r.baseRevision, by)
	if err != nil {
		return out, err
	}
	base, err := n.lookupRevision(cmd.Replace.Seen)
	if err != nil {
		return out, err
	}
	before, after := base.Document, cmd.Replace.Document
	for _, p := range config.SizeProblems(&after) { // each part by itself is not
		return out, errors.New(p.String())
	}
	if err := n.authorize(before, after, r.user); err != nil {
		return out, err
	}
	out = api.Applied{PrevRevision: before.Revision, Revision: before.Revision, DryRun: r.dryRun, Diff: Diff(before, after),
		Effects: describeEffects(before, after), ValidatedBy: []string{}, Warnings: humanize.Strings(config.Warnings(after.Only(after.Part)))}
	if out.Diff == "" {
		return out, nil
	}
	st, err := n.Agent.Status(ctx)
	if err != nil {
		return out, err
	}
	out.Effects, out.RemovedVIPs = append(out.Effects, describePriorityChanges(before, after, st)...), removedActiveVIPs(before, after, st)
	if err := n.validateOnAllNodes(ctx, st, after, r.addPosition, &out); err != nil {
		return out, err
	}
	out.Revision++
	if r.dryRun {
		return out, nil
	}
	err = n.Agent.Commit(ctx, cmd)
	if errors.Is(err, fsm.ErrStale) && n.awaitRevision(ctx, out.Revision) {
		r.baseRevision = cmp.Or(r.baseRevision, before.Revision)
		return n.applyChange(ctx, r)
	}
	if err == nil {
		n.awaitRevision(ctx, out.Revision)
	}
	return out, err
}

// awaitRevision returns when this node has applied a revision that is committed. So the next order here is not answered by an
// older one. If ctx ends first, it returns false, and the revision is committed all the same.
func (n Commands) awaitRevision(ctx context.Context, revision uint64) bool {
	for range syncx.Ticks(ctx, time.Millisecond) {
		if n.Document().Revision >= revision {
			return true
		}
	}
	return false
}

// askEveryone makes each node that is heard check the document on its own host.
func (n Commands) validateOnAllNodes(ctx context.Context, st core.Status, doc fsm.Document, addPosition func(string) string, out *api.Applied) error {
	type reply struct {
		core.MemberStatus
		peerlink.Validation
		err error
	}
	var replies []*reply
	for _, m := range st.Members {
		if m.Alive {
			replies = append(replies, &reply{MemberStatus: m})
		} else {
			out.Unreachable = append(out.Unreachable, m.Name)
		}
	}
	forEachParallel(replies, func(r *reply) { r.Validation, r.err = n.validateOnNode(ctx, r.Instance, doc) })
	var errs []error
	for _, r := range replies {
		switch {
		case r.err != nil:
			errs = append(errs, fmt.Errorf("%s cannot check it: %w", r.Name, r.err))
		case len(r.Errors) == 0:
			out.ValidatedBy = append(out.ValidatedBy, r.Name)
		}
		for _, text := range r.Errors {
			errs = append(errs, fmt.Errorf("%s: %s", r.Name, addPosition(text)))
		}
		for _, text := range r.Warnings {
			out.Warnings = append(out.Warnings, r.Name+": "+text)
		}
	}
	if errs != nil {
		return fmt.Errorf("nothing was changed, because not every node can do its part:\n%w", errors.Join(errs...))
	}
	return nil
}

// validateOn asks a node, which may be this one, what speaks against a document.
func (n Commands) validateOnNode(ctx context.Context, instance string, doc fsm.Document) (none peerlink.Validation, err error) {
	if instance == n.Member.Self().ID.String() {
		return n.validateLocally(doc), nil
	}
	peer, err := n.Member.Peer(instance)
	if err != nil {
		return none, err
	}
	return n.Member.Client().Validate(ctx, peer, doc)
}

// validate checks a document on this host: its devices, and the programs and users that it names.
func (n Commands) validateLocally(doc fsm.Document) (out peerlink.Validation) {
	if n.Config.Role == fsm.Witness {
		return out // this node holds nothing, and runs no checks
	}
	links, err := n.Links(doc)
	if err != nil {
		out.Errors = append(out.Errors, err.Error())
		return out
	}
	problems := func(doc fsm.Document) []config.Problem {
		worst := config.WorstFailover(n.Config.Lease, n.Config.Grace())
		return append(config.CheckDocument(n.Config, doc, links, worst), installed.Missing(doc)...)
	}
	existing := problems(n.Document())
	for _, p := range problems(doc) {
		if slices.Contains(existing, p) { // such as a broken device, which is no reason to refuse a document that mends something else
			out.Warnings = append(out.Warnings, p.String())
		} else {
			out.Errors = append(out.Errors, p.String())
		}
	}
	for _, s := range findBlockingSettings(doc, n.Kernel) {
		out.Warnings = append(out.Warnings, s.Description+"; "+s.Hint)
	}
	return out
}

// revision returns a revision that the cluster still remembers.
func (n Commands) lookupRevision(revision uint64) (none fsm.Revision, err error) {
	st, err := n.Member.State()
	if err != nil {
		return none, err
	}
	r, ok := st.Revision(revision)
	if !ok && revision == st.Document.Revision { // the cluster is older than the history
		return fsm.Revision{Revision: revision, Document: st.Document}, nil
	}
	if !ok {
		return r, fmt.Errorf("there is no revision %d, or it is forgotten: the present one is %d, and `quorate history` lists those that are remembered", revision, st.Document.Revision)
	}
	return r, nil
}

// Revision returns a revision with its document.
func (n Commands) Revision(_ context.Context, revision uint64) (out api.Revision, err error) {
	r, err := n.lookupRevision(revision)
	if err != nil {
		return out, err
	}
	out = toAPIRevision(r)
	out.Document = string(config.RenderDocument(r.Document.Only("")))
	out.Parts = map[string]string{}
	for _, part := range r.Document.Parts() {
		out.Parts[part] = string(config.RenderDocument(r.Document.Only(part)))
	}
	return out, nil
}

// History lists the revisions that are kept.
func (n Commands) History(context.Context) ([]api.Revision, error) {
	st, err := n.Member.State()
	if err != nil {
		return nil, err
	}
	return slicesx.Map(st.Revisions, toAPIRevision), nil
}

func toAPIRevision(r fsm.Revision) api.Revision {
	return api.Revision{Revision: r.Revision, At: r.At, By: r.By, Part: r.Document.Part, Groups: len(r.Document.Groups)}
}

// Events returns what is new in the history after an index.
func (n Commands) Events(after uint64) (none api.Events, err error) {
	st, err := n.Member.State()
	if err != nil {
		return none, err
	}
	return api.EventsAfter(st, after), nil
}
