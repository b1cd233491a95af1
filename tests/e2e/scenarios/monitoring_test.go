package scenarios

import (
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strings"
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
		t.Skip("no chromium here: apt-get install chromium")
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
	until(t, "the page's scripts run", limit, func() bool {
		err := b.WaitFor(`!document.querySelector('h1').innerText.includes('Connecting')`, 30*time.Second)
		if err != nil {
			eventually.RecordRetry(t, "reloading the page: %v", err)
			must.Do(t, b.Reload())
		}
		return err == nil
	})
	must.Do(t, b.WaitFor(`/^OK /.test(document.querySelector('h1').innerText)`, limit))
	must.Do(t, b.WaitFor(fmt.Sprintf(`document.querySelector('#groups .chip').textContent == %q`, owner.Name), limit))

	must.Do(t, owner.Process().Kill())
	must.Do(t, b.WaitFor(fmt.Sprintf(`/node %s .* is unreachable/.test(document.querySelector('h1').innerText)`,
		owner.Name), limit))
	must.Do(t, b.WaitFor(`/owner-lost.*without an owner/s.test(document.querySelector('.event[aria-label*=owner-lost]')?.innerText)`,
		limit))

	var e api.Event
	for _, one := range told(t, rest.Nodes[0], "--group", lab.Group, "-n", "0").Events {
		if one.Kind == "owner" && one.From == owner.Name {
			e = one
		}
	}
	if e.Reason != "owner-lost" || e.OutageMS == nil {
		t.Fatalf("the history has %+v", e)
	}
	var heir *lab.Node
	for _, n := range rest.Nodes {
		if n.Name == e.To {
			heir = n
		}
	}

	// The log has the same, once the leader and the new owner have both reported.
	logged(t, heir, limit, "vip moved here", "from="+owner.Name)
	line := regexp.MustCompile(`msg="vip moved here" .*from=` + owner.Name +
		` .*`).FindString(output(t, heir.Process()))
	at := regexp.MustCompile(` at=(\S+)`).FindStringSubmatch(line)
	lasted := regexp.MustCompile(` outage=(\S+)`).FindStringSubmatch(line)
	if at == nil || lasted == nil ||
		!hasAll(line, "group="+lab.Group, fmt.Sprintf("epoch=%d ", e.Index), "to="+e.To, "reason="+e.Reason) {
		t.Fatalf("the log of %s has %q", heir.Name, line)
	}
	moment := must.Get(time.Parse(time.RFC3339Nano, at[1]))(t)
	outage := must.Get(time.ParseDuration(lasted[1]))(t)
	for _, one := range told(t, heir, "--group", lab.Group, "-n", "0").Events { // another node may not have the last report yet
		if one.Index == e.Index && one.Kind == e.Kind {
			e = one // with all that was reported
		}
	}
	ms := *e.OutageMS
	if moment.Sub(e.At).Abs() >= time.Millisecond || math.Abs(outage.Seconds()*1000-ms) > 0.01 {
		t.Errorf("the history has %v and %v ms, the log %v and %v", e.At, ms, moment, outage)
	}

	// The page: in its list, and in what it tells of the change.
	shown := `document.querySelector('.event[aria-label*=owner-lost]').getAttribute('aria-label')`
	must.Do(t, b.WaitFor(fmt.Sprintf(`%s.includes(%q)`, shown, humanize.ShortDuration(ms)+" without an owner"), limit))
	text := must.Get(b.Eval(shown))(t)
	if want := []string{e.At.Local().Format("15:04:05.000"), lab.Group, owner.Name + " → " + e.To, e.Reason}; !hasAll(text,
		want...) {
		t.Errorf("the page has %q, want %q", text, want)
	}
	must.Do(t, b.WaitFor(fmt.Sprintf(`document.querySelector('#groups .chip').textContent == %q`, e.To), limit))

	fetch(t, heir, "/metrics") // a series of a counter begins with 0
	code, scraped := fetch(t, heir, "/metrics")
	sum := fmt.Sprintf("quorate_failover_outage_seconds_sum %v\n", outage.Seconds())
	if code != http.StatusOK ||
		!hasAll(scraped, "quorate_vip_active{vip=\""+lab.Group+"\"} 1\n", "quorate_failover_outage_seconds_count 1\n",
			`quorate_vip_transitions_total{reason="owner-lost",vip="`+lab.Group+`"} 1`+"\n", sum) {
		i := max(0, strings.Index(scraped, "quorate_failover_outage_seconds_sum"))
		t.Errorf("%d; want %s the metrics have %.80s", code, sum, scraped[i:])
	}
	if said := b.ConsoleMessages(); len(said) > 0 {
		t.Errorf("the browser complains: %q", said)
	}
	must.Do(t, owner.Start())
	healthy(t, c)
}
