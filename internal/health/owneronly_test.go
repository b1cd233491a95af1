package health

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
)

// An owner-only check must run only while its group is active, start from scratch after each
// takeover, and pass at its first success regardless of rise.
func TestOwnerOnlyCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pass := func(context.Context) error { return nil }
		fail := func(context.Context) error { return errors.New("down") }
		doc := fsm.Document{
			Groups: []fsm.Group{{Name: "web", Checks: []string{"app"}}, {Name: "db"}},
			Checks: []fsm.Check{
				{Name: "app", Interval: time.Second, Timeout: time.Second, Rise: 5, Fall: 3, OwnerOnly: true},
			},
		}
		h := start(t, doc, map[string]func(context.Context) error{"app": fail})
		h.SetActive("db", true)
		time.Sleep(time.Minute)
		h.expectReports(t)

		h.SetActive("web", true)
		h.expectReports(t, "app false down")
		h.setProbe("app", pass)
		time.Sleep(time.Second)
		h.expectReports(t, "app true")

		h.SetActive("web", true) // the hooks run again
		h.setProbe("app", fail)
		time.Sleep(3 * time.Second)
		h.expectReports(t, "app false down")
		h.setProbe("app", pass)
		time.Sleep(4 * time.Second)
		h.expectReports(t) // rise applies now

		h.SetActive("web", false)
		h.SetActive("web", true)
		h.expectReports(t, "app true")

		h.SetActive("web", false)
		h.setProbe("app", fail)
		time.Sleep(time.Minute)
		h.expectReports(t)
	})
}
