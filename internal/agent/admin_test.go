package agent

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Operator commands are validated in the loop and committed with the wall-clock time. A rejection
// carries the error of the validation or of Raft.
func TestOperatorCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, nil)
		w.runAgent(t.Context(), func() {
			time.Sleep(2 * time.Second)
			ctx := t.Context()
			for _, drained := range []bool{true, false} {
				if err := w.agent.Drain(ctx, "n1", drained, "root@n1"); err != nil || w.state.Drained[w.self.ID] != drained {
					t.Errorf("Drain(n1, %t) = %v with drained nodes %v, want nil and the new setting in the state",
						drained, err, w.state.Drained)
				}
			}
			if err := w.agent.Remove(ctx, core.Removal{Node: "n1", Force: true}); err == nil ||
				!strings.Contains(err.Error(), "last voter") {
				t.Errorf("Remove(n1), the only voter, = %v, want an error containing \"last voter\"", err)
			}
			if e, err := w.agent.Explain(ctx, "web"); err != nil || e.Owner != "n1" {
				t.Errorf("Explain(web) = %+v, %v; want owner n1 and no error", e, err)
			}
			doc := w.state.Document
			doc.Groups = nil
			cmd := must.Get(w.agent.PlanApply(ctx, doc, 0, "root@n1"))(t)
			if err := w.agent.Commit(ctx, cmd); err != nil || w.state.Document.Revision != 2 {
				t.Errorf("Commit of a new configuration = %v and the revision is %d, want nil and 2",
					err, w.state.Document.Revision)
			}
			if r, ok := w.state.Revision(2); !ok || r.By != "root@n1" || !r.At.Equal(time.Now()) {
				t.Errorf("revision 2 in the history = %+v, want one by root@n1 at the current time", r)
			}
			if err := w.agent.Commit(ctx, cmd); !errors.Is(err, fsm.ErrStale) {
				t.Errorf("second Commit of the same configuration change = %v, want ErrStale", err)
			}
			w.agent.Post(core.Stop{})
		})
		if err := w.agent.Drain(t.Context(), "n1", true, ""); !errors.Is(err, errStopped) {
			t.Errorf("Drain after the agent has stopped = %v, want errStopped", err)
		}
	})
}
