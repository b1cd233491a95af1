package scenarios

import (
	"fmt"
	"math"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/tests/e2e/browser"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestObserve kills an owner while the cluster is being monitored. The web UI must show the
// failover live. The web UI, events, metrics and log must agree on the new owner, the reason, the
// time and the length of the outage.
func TestObserve(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	path := browser.FindChromium()
	if path == "" {
		t.Skip("chromium is not installed (apt-get install chromium)")
	}
	// The test expects exactly one outage, so the lease must outlast a stall on a busy machine.
	c := formedCluster(t, lab.ClusterOptions{
		ProbeInterval:  slowProbes,
		HTTP:           true,
		Lease:          5 * time.Second,
		AdvertInterval: 5 * time.Second,
	})
	owner := ownerOf(t, c)
	rest := c.Without(owner)
	address, end, err := rest.Nodes[0].ProxyHTTP()
	must.Do(t, err)
	t.Cleanup(end)
	b, closeBrowser, err := browser.Open(t.Context(), path, address)
	must.Do(t, err)
	t.Cleanup(closeBrowser)
	const limit = eventually.Slack
	// The headline changes within seconds once the page's scripts run. If one of them has failed
	// to load, only a reload helps.
	waitUntil(t, "the web UI has connected to the daemon", limit, func() bool {
		err := b.WaitFor(`!document.querySelector('h1').innerText.includes('Connecting')`, 30*time.Second)
		if err != nil {
			eventually.RecordRetry(t, "reloading the page: %v", err)
			must.Do(t, b.Reload())
		}
		return err == nil
	})
	must.Do(t, b.WaitFor(`/^OK .*failover would work/.test(document.querySelector('h1').innerText)`, limit))
	must.Do(t, b.WaitFor(fmt.Sprintf(`document.querySelector('#groups .chip').textContent == %q`, owner.Name), limit))

	must.Do(t, owner.Process().Kill())
	must.Do(t, b.WaitFor(fmt.Sprintf(`/node %s .* is unreachable/.test(document.querySelector('#cause').innerText)`,
		owner.Name), limit))
	const lostEvent = `document.querySelector('.event[aria-label*=owner-lost]')`
	must.Do(t, b.WaitFor(`/owner-lost.*without an owner/s.test(`+lostEvent+`?.innerText)`, limit))

	var e api.Event
	for _, event := range listEvents(t, rest.Nodes[0], "--group", lab.Group, "-n", "0").Events {
		if event.Kind == "owner" && event.From == owner.Name {
			e = event
		}
	}
	if e.Reason != "owner-lost" || e.OutageMS == nil {
		t.Fatalf("the event for the failover = %+v, want the reason owner-lost and an outage", e)
	}
	var newOwner *lab.Node
	for _, n := range rest.Nodes {
		if n.Name == e.To {
			newOwner = n
		}
	}

	// The log must agree, once the leader and the new owner have both reported.
	waitForLog(t, newOwner, limit, "vip moved here", "from="+owner.Name)
	movedHere := regexp.MustCompile(`msg="vip moved here" .*from=` + owner.Name + ` .*`)
	line := movedHere.FindString(readLog(t, newOwner.Process()))
	at := regexp.MustCompile(` at=(\S+)`).FindStringSubmatch(line)
	lasted := regexp.MustCompile(` outage=(\S+)`).FindStringSubmatch(line)
	wantFields := []string{"group=" + lab.Group, fmt.Sprintf("epoch=%d ", e.Index), "to=" + e.To, "reason=" + e.Reason}
	if at == nil || lasted == nil || !containsAll(line, wantFields...) {
		t.Fatalf("%s logged the failover as %q, want at=, outage= and %q", newOwner.Name, line, wantFields)
	}
	moment := must.Get(time.Parse(time.RFC3339Nano, at[1]))(t)
	outage := must.Get(time.ParseDuration(lasted[1]))(t)
	// Read the event again from the new owner, because other nodes may lack its final report.
	for _, event := range listEvents(t, newOwner, "--group", lab.Group, "-n", "0").Events {
		if event.Index == e.Index && event.Kind == e.Kind {
			e = event
		}
	}
	ms := *e.OutageMS
	if moment.Sub(e.At).Abs() >= time.Millisecond || math.Abs(outage.Seconds()*1000-ms) > 0.01 {
		t.Errorf("the event has the time %v and an outage of %v ms, want %v and %v as in the log",
			e.At, ms, moment, outage)
	}

	// The web UI must show the same event and the new owner.
	shown := lostEvent + `.getAttribute('aria-label')`
	must.Do(t, b.WaitFor(fmt.Sprintf(`%s.includes(%q)`, shown, humanize.ShortDuration(ms)+" without an owner"), limit))
	text := must.Get(b.Eval(shown))(t)
	want := []string{e.At.Local().Format("15:04:05.000"), lab.Group, owner.Name + " → " + e.To, e.Reason}
	if !containsAll(text, want...) {
		t.Errorf("the web UI describes the failover as %q, want it to contain %q", text, want)
	}
	must.Do(t, b.WaitFor(fmt.Sprintf(`document.querySelector('#groups .chip').textContent == %q`, e.To), limit))

	httpGet(t, newOwner, "/metrics") // a new counter series is 0 in its first scrape
	code, scraped := httpGet(t, newOwner, "/metrics")
	wantSeries := []string{
		`quorate_vip_active{vip="` + lab.Group + `"} 1` + "\n",
		"quorate_failover_outage_seconds_count 1\n",
		`quorate_vip_transitions_total{reason="owner-lost",vip="` + lab.Group + `"} 1` + "\n",
		fmt.Sprintf("quorate_failover_outage_seconds_sum %v\n", outage.Seconds()),
	}
	if code != http.StatusOK || !containsAll(scraped, wantSeries...) {
		t.Errorf("GET /metrics returned status %d, want 200 and the series %q; body:\n%s", code, wantSeries, scraped)
	}
	if messages := b.ConsoleMessages(); len(messages) > 0 {
		t.Errorf("the browser console has the messages %q, want none", messages)
	}
	must.Do(t, owner.Start())
	waitHealthy(t, c)
}
