package keepalived

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	// gradualGuide describes the migration in which keepalived and the cluster share the VIPs.
	gradualGuide = "docs/migrate-gradual.md"
	// backupStepPriority is the VRRP priority that step 3 of that guide gives the cluster.
	backupStepPriority = 50

	subjectGradual = "gradual migration only"
)

// reviewMigration reports what does not work while keepalived and quorate share the VIPs. Each
// problem is reported once, for the instance that it affects most.
func (t *translation) reviewMigration() {
	t.reviewAdverts()
	var all []*instance
	for _, g := range t.groups {
		if g.VRRP.ID != 0 {
			all = append(all, g.origin.instances...)
		}
	}
	if len(all) == 0 || t.hasAdvertConflict {
		return
	}
	if in, ok := slicesx.Find(all, t.mayChangeSource); ok {
		t.report(cmp.Or(in.byKeyword["unicast_src_ip"], in.byKeyword["mcast_src_ip"]), Changed,
			"quorate sends adverts from the interface's own address; if that is another one, allow it in the firewall")
	}
	if !t.isStandalone() {
		t.reviewMixedPriorities(all)
	}
}

func (in *instance) lowestPriority() int  { return max(int(in.Priority)+in.penalty, 1) }
func (in *instance) highestPriority() int { return int(in.Priority) + in.bonus }

// priorityPos returns the position of the instance's priority, or else that of the instance.
func (in *instance) priorityPos() filePos { return cmp.Or(in.byKeyword["priority"], in.stmt).pos }

func (t *translation) reviewMixedPriorities(all []*instance) {
	if in, ok := slicesx.Find(all, (*instance).isWeighted); ok {
		t.addFinding(in.stmt.pos, Changed, subjectGradual, "weights move nothing in steps 3 and 4 of %s, so keep "+
			"those steps short", gradualGuide)
	}
	in := slices.MinFunc(all, func(a, b *instance) int { return a.lowestPriority() - b.lowestPriority() })
	if lowest := in.lowestPriority(); lowest <= backupStepPriority {
		remedy := "use the short cut-over"
		if lowest > 1 {
			remedy = fmt.Sprintf("use %d or less there", lowest-1)
		}
		t.addFinding(in.priorityPos(), Decision, subjectGradual, "the priority %d in step 3 of %s is not the lowest, "+
			"so quorate could take the VIPs; %s", backupStepPriority, gradualGuide, remedy)
	}
	for _, in := range all {
		if in.highestPriority() >= config.DefaultPriority {
			t.addFinding(in.priorityPos(), Decision, subjectGradual, "keepalived's priority can reach %d, so quorate "+
				"may not outrank it in step 4 of %s; lower it first", config.DefaultPriority, gradualGuide)
		}
	}
}
