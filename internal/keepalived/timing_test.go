package keepalived

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
)

// instancesWith returns a file with the instances v0, v1 and so on, each with the given statements,
// which semicolons separate.
func instancesWith(statements ...string) string {
	var conf string
	for i, s := range statements {
		conf += fmt.Sprintf("vrrp_instance v%d {\ninterface eth0\nvirtual_router_id 5%[1]d\n%s\n"+
			"virtual_ipaddress {\n10.0.0.20%[1]d/24\n}\n}\n", i, strings.ReplaceAll(s, "; ", "\n"))
	}
	return conf
}

func TestClusterTiming(t *testing.T) {
	const syncGroup = "vrrp_sync_group all {\ngroup {\nv0\nv1\n}\n}\n"
	for _, tt := range []struct {
		name       string
		files      []string
		want       string // lease/renew, then interval/preempt for each group
		wantCapped bool
	}{
		{"default interval", []string{instancesWith("")}, "3s/250ms 1s/3s", false},
		{"version 3", []string{instancesWith("version 3; advert_int 1")}, "3s/250ms 1s/3s", false},
		{"fraction", []string{instancesWith("version 3; advert_int 0.2")}, "600ms/150ms 200ms/600ms", false},
		{"version 2 rounds", []string{instancesWith("advert_int 0.2")}, "3s/250ms 1s/3s", false},
		{"shortest", []string{instancesWith("version 3; advert_int 0.09")}, "270ms/67.5ms 90ms/270ms", false},
		{"too short", []string{instancesWith("version 3; advert_int 0.05")}, "250ms/62.5ms 90ms/150ms", true},
		{"longest", []string{instancesWith("advert_int 10")}, "30s/250ms 10s/30s", false},
		{"too long", []string{instancesWith("advert_int 255; preempt_delay 1000")}, "30s/250ms 4m15s/29m25s", true},
		{"preempt_delay", []string{instancesWith("preempt_delay 5")}, "3s/250ms 1s/8s", false},
		{"nopreempt", []string{instancesWith("nopreempt; preempt_delay 5")}, "3s/250ms 1s/false", false},
		{"two instances", []string{instancesWith("advert_int 4", "advert_int 2")}, "6s/250ms 4s/12s 2s/6s", false},
		{"sync group", []string{syncGroup + instancesWith("", "advert_int 3")}, "3s/250ms 1s/9s 3s/9s", false},
		{"files differ", []string{instancesWith("advert_int 2"), instancesWith("")}, "3s/250ms 2s/6s", false},
	} {
		cfg, report := importConfig(t, config.ElectRaft, tt.files...)
		got := fmt.Sprint(cfg.Lease, "/", cfg.Renew)
		for _, g := range cfg.Document.Groups {
			got += fmt.Sprint(" ", g.VRRP.Interval, "/", config.FormatPreempt(g.Preempt))
		}
		if got != tt.want {
			t.Errorf("%s: lease/renew and each group's interval/preempt = %s, want %s", tt.name, got, tt.want)
		}
		capped := strings.Contains(report, "but the lease is")
		if capped != tt.wantCapped {
			t.Errorf("%s: the report says that the lease is capped = %t, want %t", tt.name, capped, tt.wantCapped)
		}
		if warnings := config.AdvertIntervalWarnings(cfg, cfg.Document); len(warnings) > 0 {
			t.Errorf("%s: the imported file has the warnings %q, want none", tt.name, warnings)
		}
	}
}

// A standalone router has no lease, and waits for missed adverts as keepalived does.
func TestStandaloneTiming(t *testing.T) {
	groups, _ := importTexts(t, config.ElectVRRP, instancesWith("version 3; advert_int 0.05; preempt_delay 5"))
	got := fmt.Sprint(groups[0].VRRP.Interval, "/", config.FormatPreempt(groups[0].Preempt))
	if want := "50ms/5s"; got != want {
		t.Errorf("with election: vrrp, interval/preempt = %s, want %s as in the file", got, want)
	}
}
