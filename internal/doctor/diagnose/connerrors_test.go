package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

const noRoute = "network is unreachable"

// statusWithoutRoute returns the status of n1, whose last connection to n3 has failed with noRoute.
func statusWithoutRoute() nodestatus.Status {
	s := *healthyProbeResult().Status
	s.Instance = s.Members[0].Instance
	for i := range s.Members {
		s.Members[i].Address = "10.0.0." + s.Members[i].Name[1:] + ":7950"
	}
	s.Links = []nodestatus.LinkStatus{
		{Address: s.Members[1].Address, State: nodestatus.LinkOK},
		{Address: s.Members[2].Address, State: nodestatus.LinkNoReply, Detail: "dial tcp: " + noRoute, Cause: noRoute},
	}
	return s
}

func TestFindingQuotesConnectionError(t *testing.T) {
	for name, change := range map[string]func(s *nodestatus.Status){
		"unreachable":           func(s *nodestatus.Status) { s.Members[2].Alive = false },
		"reached by the others": func(s *nodestatus.Status) { s.Members[2].Alive, s.Members[2].Indirect = false, true },
		"no TCP":                func(s *nodestatus.Status) { s.Members[0].UnreachableVoters = []string{"n3"} },
		"no UDP":                func(s *nodestatus.Status) { s.Members[2].CutVoters = []string{"n1"} },
		"no quorum": func(s *nodestatus.Status) {
			s.Quorum = false
			s.Members[1].Alive = false
			s.Members[2].Alive = false
		},
		"sends but does not receive": func(s *nodestatus.Status) {
			s.Members[2].CutVoters = []string{"n1", "n2"}
			s.Members[2].UnableCode = nodestatus.CodeNoMajority
			s.Members[2].UnableReason = "it reaches no majority"
		},
		"this node is not operational": func(s *nodestatus.Status) {
			s.Members[0].UnableCode = nodestatus.CodeNoMajority
			s.AddProblem(nodestatus.CodeNotOperational, "this node is not operational")
		},
	} {
		s := statusWithoutRoute()
		change(&s)
		const want = "(connecting from n1 to n3: " + noRoute + ")"
		all := Findings(s)
		if len(all) == 0 || strings.Count(all[0].Message, want) != 1 {
			t.Errorf("%s: Findings() = %+v, want the first to quote %q once", name, all, want)
			continue
		}
		if first := all[0]; strings.Contains(first.Message, "blocked") || strings.HasPrefix(first.Advice, "allow") {
			t.Errorf("%s: the first finding is %+v, want a firewall to be only a possibility", name, first)
		}
	}
}

func TestConnectionErrorStaysWithItsPath(t *testing.T) {
	for name, change := range map[string]func(s *nodestatus.Status){
		"an old error":       func(*nodestatus.Status) {},
		"another node":       func(s *nodestatus.Status) { s.Members[1].Alive = false },
		"between two others": func(s *nodestatus.Status) { s.Members[2].CutVoters = []string{"n2"} },
		"a failed disk": func(s *nodestatus.Status) {
			s.Members[2].UnableCode = nodestatus.CodeDiskFailed
			s.Members[2].UnableReason = "it cannot write to its disk"
		},
	} {
		s := statusWithoutRoute()
		change(&s)
		for _, f := range Findings(s) {
			if strings.Contains(f.Message, noRoute) {
				t.Errorf("%s: Findings() has %q, want no error of the connection from n1 to n3", name, f.Message)
			}
		}
	}
}

func TestRejectedCertificateKeepsItsError(t *testing.T) {
	const expired = "x509: certificate has expired or is not yet valid"
	s := statusWithoutRoute()
	s.Members[2].Alive = false
	s.Links[1] = nodestatus.LinkStatus{
		Address: s.Members[2].Address, State: nodestatus.LinkState(finding.BadCertificate), Detail: expired,
	}
	if first := Findings(s)[0]; first.ID != finding.BadCertificate || !strings.Contains(first.Message, expired) {
		t.Errorf("the first finding is %+v, want bad-certificate with %q", first, expired)
	}
}

func TestDoctorQuotesConnectionError(t *testing.T) {
	for name, change := range map[string]func(in *doctor.ProbeResult){
		"neither UDP nor TCP passes": func(in *doctor.ProbeResult) {
			dropPackets(in, 0, 2, doctor.Small, doctor.Large)
			in.Answers[0].Facts.Paths[1].TCPProblem = noRoute
		},
		// The status of n1 lacks the error, and its finding hides that of the probe on n2.
		"another node cannot reach the witness": func(in *doctor.ProbeResult) {
			in.Answers = in.Answers[:2]
			for _, a := range in.Answers {
				a.Facts.Paths = a.Facts.Paths[:1]
			}
			in.Status.Witness = "10.0.0.9:7950"
			in.Status.Members[2].Address = in.Status.Witness
			in.Status.Members[1].UnreachableVoters = []string{"n3"}
			in.Answers[1].Facts.Witness = &doctor.Witness{Problem: noRoute}
		},
	} {
		in := healthyProbeResult()
		change(&in)
		r := Examine(in)
		shown := slices.DeleteFunc(slices.Clone(r.Findings), func(f doctor.Finding) bool {
			return f.Severity < finding.Warning || r.IsExplained(f)
		})
		if len(shown) == 0 || !strings.Contains(shown[0].Message, noRoute) {
			t.Errorf("%s: doctor shows %+v, want the first finding to quote %q", name, shown, noRoute)
		}
	}
}

// Peers never get the output of a script, so their advice must say where to read it.
func TestFailingCheckOfPeerPointsToOutput(t *testing.T) {
	s := *healthyProbeResult().Status
	s.Members[1].Ineligible = map[string][]string{string(codeCheckFailed): {"web"}}
	if advice := Findings(s)[0].Advice; !strings.Contains(advice, "quorate explain") || !strings.Contains(advice, "the check itself") {
		t.Errorf("the advice for a peer's failing health check is %q, want it to name the check and `quorate explain`", advice)
	}
}
