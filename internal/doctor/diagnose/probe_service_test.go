package diagnose

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
)

func TestStandbyServiceFindings(t *testing.T) {
	const (
		caveat   = "; only a test from a client proves that a standby serves the clients"
		takeover = "ok standby: a standby can take over web"
		port443  = "ok standby-service: compared n2, n3 with the owner on TCP port 443" + caveat
	)
	standbys := []string{"n2", "n3"}
	withGap := func(gap doctor.ServiceGap) doctor.ServiceComparison {
		gap.Message = "differs"
		return doctor.ServiceComparison{
			Standbys: standbys, Ports: []uint16{80, 443}, DoubtfulPorts: []uint16{80}, Gaps: []doctor.ServiceGap{gap},
		}
	}
	for _, tt := range []struct {
		name    string
		in      doctor.ServiceComparison
		isLossy bool
		want    []string
	}{
		{name: "no standby was compared", want: []string{takeover}},
		{name: "no ports", in: doctor.ServiceComparison{Standbys: standbys},
			want: []string{takeover, "ok standby-service: found no TCP port in use on the VIPs, so none was compared" + caveat}},
		{name: "successor differs", in: withGap(doctor.ServiceGap{Standby: "n2", NoReply: true}),
			want: []string{"warning standby-service: differs", port443}},
		{name: "spare node differs", in: withGap(doctor.ServiceGap{Standby: "n3"}),
			want: []string{"warning standby-service: differs", takeover, port443}},
		{name: "hook may repair it", in: withGap(doctor.ServiceGap{Standby: "n2", MayBeHarmless: true}),
			want: []string{"note standby-service: differs", takeover, port443}},
		{name: "packet loss may explain it", in: withGap(doctor.ServiceGap{Standby: "n2", NoReply: true}), isLossy: true,
			want: []string{"note standby-service: differs", takeover, port443}},
		{name: "omission", in: doctor.ServiceComparison{Omissions: []doctor.Omission{{Node: "n2", Reason: "too old"}}},
			want: []string{"note unknown: standby-service: too old", takeover}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := healthyProbeResult()
			in.Services = tt.in
			if tt.isLossy {
				in.Answers[1].Facts.Paths[0].Replies = 20
			}
			r := Examine(in)
			var got []string
			for _, f := range r.Findings {
				if f.ID == finding.Standby || f.ID == finding.StandbyService || f.ID == finding.Unknown {
					got = append(got, fmt.Sprintf("%s %s: %s", f.Severity, f.ID, f.Message))
				}
			}
			if diff := cmp.Diff(tt.want, got); diff != "" || r.Broken > 0 {
				t.Errorf("Examine() has %d broken findings, want none; those about standbys (-want +got):\n%s", r.Broken, diff)
			}
		})
	}
}
