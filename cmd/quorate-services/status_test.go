package main

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

const webIsDown = `quorate_services_service_up{service_namespace="default",service_name="web"} 0`

func cutOffOwner(st *nodestatus.Status) { st.VIPs[0].NoLAN = []string{st.VIPs[0].Owner} }

func TestOutageOfHeldVIP(t *testing.T) {
	for id, report := range map[finding.ID]func(*nodestatus.Status){
		finding.NoLAN:      cutOffOwner,
		finding.Unanswered: func(st *nodestatus.Status) { st.VIPs[0].Unanswered = []string{"n2"} },
	} {
		t.Run(string(id), func(t *testing.T) {
			f := newFixture(t)
			web := f.addService("web", 80)
			f.settle()
			f.cluster.editStatus = report
			must.Do(t, f.pass())
			f.expectNow(web, "[10.0.0.208] n1 True Answered") // a failover may yet end the outage
			f.expect(web, "[10.0.0.208] n1 False Unanswered")
			f.expectMessage(web, "(finding "+string(id)+")")
			f.expectHTTP("/metrics", http.StatusOK, webIsDown)
			f.restart()
			must.Do(t, f.pass())
			f.expectNow(web, "[10.0.0.208] n1 False Unanswered")
			f.cluster.editStatus = nil
			f.expect(web, "[10.0.0.208] n1 True Answered")
		})
	}
}

func TestOutageOfHeldVIPWhileApplyFails(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	f.settle()
	f.addService("new", 80)
	f.cluster.applyErr = errors.New("a node did not answer")
	f.cluster.editStatus = cutOffOwner
	f.failure.Store(&failure{f.cluster.applyErr, time.Now().Add(-time.Hour)})
	if err := f.pass(); !errors.Is(err, f.cluster.applyErr) {
		t.Fatalf("pass() = %v, want the error of Apply", err)
	}
	f.expectNow(web, "[10.0.0.208] n1 False ControllerError")
	f.expectHTTP("/metrics", http.StatusOK, webIsDown)
}
