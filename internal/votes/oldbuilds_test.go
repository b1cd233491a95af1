package votes

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

var (
	currentVoter    = Build{Known: true, Level: fsm.MinLevel, Voter: true}
	currentNonvoter = Build{Known: true, Level: fsm.MinLevel}
	oldNonvoter     = Build{Known: true, Level: fsm.MinLevel - 1}
	unknownVoter    = Build{Voter: true}
)

func TestMayUseRaftBeforeRaise(t *testing.T) {
	for peer, want := range map[Build]bool{currentVoter: true, oldNonvoter: false, unknownVoter: false} {
		if got := MayUseRaftBeforeRaise(peer); got != want {
			t.Errorf("MayUseRaftBeforeRaise(%+v) = %t, want %t", peer, got, want)
		}
	}
}

func TestFindOldMember(t *testing.T) {
	for want, members := range map[int][]Build{
		-1: {currentVoter, unknownVoter},
		2:  {currentVoter, unknownVoter, oldNonvoter},
	} {
		if got := FindOldMember(members); got != want {
			t.Errorf("FindOldMember(%+v) = %d, want %d", members, got, want)
		}
	}
}

func TestMayRaise(t *testing.T) {
	all := []Build{currentVoter, currentVoter, currentVoter}
	oneDown := []Build{currentVoter, currentVoter, unknownVoter}
	minority := []Build{currentVoter, currentNonvoter, currentNonvoter, unknownVoter, unknownVoter}
	for _, tt := range []struct {
		name     string
		members  []Build
		isLeader bool
		waited   time.Duration
		want     bool
	}{
		{"a leader that knows every build does not wait", all, true, 0, true},
		{"a follower leaves the raise to the leader", all, false, RaiseDelay - 1, false},
		{"a follower raises if the leader does not", oneDown, false, RaiseDelay, true},
		{"a member gets time to report its build", oneDown, true, RaiseDelay - 1, false},
		{"a member that is down does not block the raise", oneDown, true, RaiseDelay, true},
		{"a majority of the voters may be old", minority, false, time.Hour, false},
	} {
		if got := MayRaise(tt.members, tt.isLeader, tt.waited); got != tt.want {
			t.Errorf("%s: MayRaise() = %t, want %t", tt.name, got, tt.want)
		}
	}
}
