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
		b := start(t, doc, map[string]func(context.Context) error{"app": fail})
		b.SetActive("db", true)
		time.Sleep(time.Minute)
		b.expect(t)

		b.SetActive("web", true)
		b.expect(t, "app false down")
		b.set("app", pass)
		time.Sleep(time.Second)
		b.expect(t, "app true")

		b.SetActive("web", true) // the hooks run again
		b.set("app", fail)
		time.Sleep(3 * time.Second)
		b.expect(t, "app false down")
		b.set("app", pass)
		time.Sleep(4 * time.Second)
		b.expect(t) // rise applies now

		b.SetActive("web", false)
		b.SetActive("web", true)
		b.expect(t, "app true")

		b.SetActive("web", false)
		b.set("app", fail)
		time.Sleep(time.Minute)
		b.expect(t)
	})
}
