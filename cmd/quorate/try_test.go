package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/doctor/drill"
)

// passedDrill returns the report of a successful drill.
func passedDrill(req api.TryRequest) (api.TryReport, error) {
	r := api.TryReport{
		TryPlan: api.TryPlan{
			Group:           req.Group,
			Fault:           "move",
			Address:         "10.0.0.200",
			Owner:           "n1",
			Next:            "n2",
			Groups:          []string{req.Group},
			Probes:          []string{"n3", "n2"},
			DurationMS:      req.DurationMS,
			WorstFailoverMS: 857.6,
		},
	}
	if req.Kill {
		r.Fault = "kill"
		r.Groups = []string{"web", "database", "mail"}
	}
	r.Epoch = 17
	if req.DryRun {
		r.Analysis.Hosts = []drill.Host{}
		return r, nil
	}
	waited := 251.2
	bound := 1.4
	announced := 0.3
	outage := 262.9
	r.Passed = true
	r.Probe = "n3"
	r.NewOwner = "n2"
	r.Epoch = 18
	r.Analysis = drill.Analysis{
		Requests:     360,
		Answered:     308,
		OutageMS:     265.1,
		MinOutageMS:  255,
		ResolutionMS: 5.2,
		UpAtEnd:      true,
		Hosts: []drill.Host{
			{MAC: "02:00:00:00:00:01", Node: "n1", Replies: 50, FirstMS: 0.1, LastMS: 245.1},
			{MAC: "02:00:00:00:00:02", Node: "n2", Replies: 258, FirstMS: 510.2, LastMS: 1795.1},
		},
	}
	r.Event = &api.Event{
		Index:    18,
		Kind:     "owner",
		Group:    req.Group,
		From:     "n1",
		To:       "n2",
		Reason:   "lost",
		OutageMS: &outage,
		Phases: &api.Phases{
			DetectedMS:  251,
			ElectedMS:   9.5,
			WaitedMS:    &waited,
			BoundMS:     &bound,
			AnnouncedMS: &announced,
		},
	}
	return r, nil
}

func TestTry(t *testing.T) {
	for name, tc := range map[string]struct {
		args []string
		try  func(api.TryRequest) (api.TryReport, error)
	}{
		"move": {[]string{"--move", "web", "--yes"}, passedDrill},
		"kill": {[]string{"--kill", "web", "--yes", "--for", "2s"}, passedDrill},
		"json": {[]string{"--kill", "web", "--yes", "--json"}, passedDrill},
		"refused": {[]string{"--kill", "web", "--yes"}, func(api.TryRequest) (api.TryReport, error) {
			return api.TryReport{}, errors.New("nothing was done, because the safety checks failed:\n" +
				"  without n1 1 of 3 voters are there, and 2 are needed (not heard, or not ready: n3)\n" +
				"use --force to run the drill anyway")
		}},
		"failed": {[]string{"--move", "web", "--force", "--yes"}, func(req api.TryRequest) (api.TryReport, error) {
			r, err := passedDrill(req)
			r.Objections = []string{"no other node could take web: n2 does not pass its checks"}
			if !req.DryRun {
				r.Passed = false
				r.TwoOwnersMS = 105
				r.Event = nil
				r.Failures = []string{
					"two hosts answered for 10.0.0.200 at the same time for 105 ms; identify them immediately",
				}
				r.Notes = []string{"n2 could not measure: gone"}
			}
			return r, err
		}},
		"pair": {[]string{"--kill", "web", "--yes"}, func(req api.TryRequest) (api.TryReport, error) {
			r, err := passedDrill(req)
			r.Probes = []string{"n2"}
			r.SelfMeasured = true
			if !req.DryRun {
				r.Probe = "n2"
				r.Hosts = r.Hosts[:1]
				r.Answered = r.Hosts[0].Replies
			}
			return r, err
		}},
		"kept": {[]string{"--kill", "web", "--yes"}, func(req api.TryRequest) (api.TryReport, error) {
			r, err := passedDrill(req)
			if !req.DryRun {
				r.OwnerRecovered = true
				r.NewOwner = "n1"
				r.Event = nil
				r.OutageMS = 5.1
				r.MinOutageMS = 0
				r.Hosts = r.Hosts[:1]
			}
			return r, err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), try: tc.try})
			golden(t, "try-"+name, dir, append([]string{"try", "--socket", socket}, tc.args...)...)
		})
	}
}

// TestTryArguments checks that usage errors are reported before any prompt or request.
func TestTryArguments(t *testing.T) {
	for args, want := range map[string]string{
		"try":                           "one of --move GROUP and --kill GROUP",
		"try --move web --kill web":     "one of --move GROUP and --kill GROUP",
		"try --kill web --to n2 --yes":  "a target node cannot be chosen",
		"try --move web --for 1m --yes": "invalid probing time 1m0s: want 2s to 10s",
		"try web":                       "takes no arguments, got 1 argument",
		"try --move web --yes --socket a --config b": "cannot be used together",
	} {
		code, _, stderr := quorate(t, strings.Fields(args)...)
		if code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("quorate %s: exit %d, stderr %q; want exit 2 and %q", args, code, stderr, want)
		}
	}
}

// TestTryPrompts checks that on a terminal, the drill runs only if the user types yes.
func TestTryPrompts(t *testing.T) {
	for typed, want := range map[string]struct {
		code int
		text string
	}{"yes\n": {exitOK, "passed:"}, "y\n": {exitFailed, "nothing was done"}, "\n": {exitFailed, "nothing was done"}} {
		r := newExampleRun(t, example{"quorate try", "quorate try --move web"})
		seen, master := r.startOnTerminal()
		seen.wait(t, "Type yes to continue: ", 1)
		if _, err := master.WriteString(typed); err != nil {
			t.Fatal(err)
		}
		err := r.cmd.Wait()
		seen.wait(t, want.text, 1)
		if code := r.cmd.ProcessState.ExitCode(); code != want.code {
			t.Errorf("try after typing %q: exit %d (%v), want %d; terminal output:\n%s",
				typed, code, err, want.code, seen.String())
		}
	}
}

// TestTryForwardsFlags checks that the flags reach the daemon, in the dry run and in the drill.
func TestTryForwardsFlags(t *testing.T) {
	var requests []api.TryRequest
	_, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), try: func(req api.TryRequest) (api.TryReport, error) {
		requests = append(requests, req)
		return passedDrill(req)
	}})
	code, _, stderr := quorate(t, "try", "--socket", socket, "--move", "web", "--to", "n2", "--for", "3s", "--force",
		"--yes")
	if code != exitOK {
		t.Fatalf("try: exit %d, want 0; stderr: %s", code, stderr)
	}
	want := api.TryRequest{
		Group:      "web",
		To:         "n2",
		DurationMS: (3 * time.Second).Milliseconds(),
		Force:      true,
		DryRun:     true,
	}
	if len(requests) != 2 || requests[0] != want {
		t.Fatalf("try sent %+v, want two requests, starting with %+v", requests, want)
	}
	want.DryRun = false
	want.ExpectedEpoch = 17
	if requests[1] != want {
		t.Errorf("second request of try = %+v, want %+v", requests[1], want)
	}
}
