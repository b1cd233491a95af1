package keepalived

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/internal/config"
)

// backupStepPriority is the VRRP priority that step 3 of docs/migrate.md gives the cluster.
const backupStepPriority = 50

// reviewMigration reports what does not work while keepalived and the cluster share the VIPs, in steps 3
// and 4 of docs/migrate.md.
func (t *translation) reviewMigration() {
	if t.isStandalone() {
		return
	}
	for _, g := range t.groups {
		if g.VRRP.ID == 0 {
			continue
		}
		for _, in := range g.origin.instances {
			t.reviewMixedPriorities(in)
		}
	}
}

func (t *translation) reviewMixedPriorities(in *instance) {
	const subject = "migration without downtime"
	if in.isWeighted() {
		t.addFinding(in.stmt.pos, Changed, subject, "in steps 3 and 4 of docs/migrate.md, the cluster advertises a "+
			"fixed priority, so weights move nothing and a VIP can stay with a dead service; keep those steps short, "+
			"or use the short cut-over")
	}
	pos := cmp.Or(in.byKeyword["priority"], in.stmt).pos
	if lowest := max(int(in.Priority)+in.penalty, 1); lowest <= backupStepPriority {
		remedy := "use the short cut-over"
		if lowest > 1 {
			remedy = fmt.Sprintf("use %d or less there, or %s", lowest-1, remedy)
		}
		t.addFinding(pos, Decision, subject, "keepalived's priority can be as low as %d, so the priority %d in step 3 "+
			"of docs/migrate.md is not the lowest, and quorate would then take the VIPs; %s",
			lowest, backupStepPriority, remedy)
	}
	if int(in.Priority)+in.bonus >= config.DefaultPriority {
		t.addFinding(pos, Decision, subject, "keepalived's priority can reach %d or more, so quorate may not outrank "+
			"it in step 4 of docs/migrate.md; lower it first, or use the short cut-over", config.DefaultPriority)
	}
}
