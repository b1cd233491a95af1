package keepalived

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/keepalived/grammar"
	"github.com/quorate/quorate/tests/testutil/must"
)

// surplusWord stands for a word that the importer has no use for.
const surplusWord = "surplus"

// showsLine imports template with the line in place of WORD. It reports whether surplusWord has reached
// the output or the report, or whether there is an error or a new finding for that line. without is the
// same line without the word.
func showsLine(template, line, without string) bool {
	number := strings.Count(template[:strings.Index(template, "WORD")], "\n") + 1
	run := func(line string) (text string, findings []string, err error) {
		fsys, sources := singleFile(strings.Replace(template, "WORD", line, 1))
		opt := Options{Election: config.ElectRaft, Cluster: "prod", Peers: peers("10.0.0.1", "10.0.0.2", "10.0.0.3")}
		res, err := Import(fsys, sources, opt)
		for _, f := range res.Report.Findings {
			text += f.Subject + f.Text
			if f.Line == number {
				findings = append(findings, f.Text)
			}
		}
		return text + string(res.YAML), findings, err
	}
	text, findings, err := run(line)
	if err != nil || strings.Contains(text, surplusWord) {
		return true
	}
	_, usual, _ := run(without)
	return !slices.Equal(findings, usual)
}

// TestEveryWord appends a word to each keyword of the grammar, after all of its arguments.
func TestEveryWord(t *testing.T) {
	// Lines with all arguments. Any other keyword has one argument, unless the grammar says that it has none.
	complete := map[string]string{
		"script_user": "app db", "user": "app db", "weight": "0 noreverse", "smtp_server": "mail 25",
		"notify": "/s app db", "notify_master": "/s app db", "notify_backup": "/s app db", "notify_fault": "/s app db",
		"notify_stop": "/s app db", "notify_deleted": "/s app db", "notify_fifo": "/f app db",
		"vrrp_notify_fifo": "/f app db", "vrrp_iptables": "in out", "vrrp_rx_bufs_policy": "MTU ADVERT 5",
		"garp_extra_if": "all 5", "vrrp_garp_extra_if": "all 5", "vmac_garp_intvl": "5 all",
		"vrrp_vmac_garp_intvl": "5 all", "file": "/y", "param_match": "initial", "smtp_alert": "off",
		"unicast_ttl": "255", "vrrp_mcast_group4": "224.0.0.18", "down_timer_adverts": "3",
	}
	// These take a list of any length, and quorate needs no part of it.
	unneededLists := strings.Fields("vrrp_ipsets include_check checker_cpu_affinity bfd_cpu_affinity")
	forEachKeyword(t, func(template, word string, k grammar.Keyword) {
		line, body := word, ""
		if k.Shape != grammar.Value {
			body = " { }"
		}
		if grammar.MaxArguments(word, k) > 0 {
			line += " " + cmp.Or(complete[word], "7")
		}
		if !showsLine(template, line+" "+surplusWord+body, line+body) && !slices.Contains(unneededLists, word) {
			t.Errorf("the last word of %q is dropped silently, want it imported or reported", line+" "+surplusWord)
		}
	})
}

func TestEveryWordOfEntries(t *testing.T) {
	definitions := block("vrrp_script c", "script /s") + block("vrrp_track_process c", "process p") +
		block("track_file c", "file /f", "weight 0")
	entries := map[string]string{
		"virtual_ipaddress": "10.0.0.201/24", "virtual_ipaddress_excluded": "10.0.0.201/24", "unicast_peer": "10.0.0.2",
		"virtual_routes": "10.1.0.0/24 via 10.0.0.9", "virtual_rules": "from 10.1.0.0/24 table 5",
		"track_interface": "eth1", "track_script": "c", "track_process": "c", "track_file": "c",
	}
	for word, k := range grammar.Instance {
		if k.Shape != grammar.Entries {
			continue
		}
		template := definitions + instanceOn("eth0", oneVIP, block(word, "WORD"))
		entry := entries[word]
		if entry == "" {
			t.Fatalf("the test has no entry for the list %s", word)
		}
		for _, line := range []string{entry + " " + surplusWord, entry + " { " + surplusWord + " }"} {
			if !showsLine(template, line, entry) {
				t.Errorf("in %s, a word of %q is dropped silently, want it reported", word, line)
			}
		}
	}
}

// TestEveryOption checks that each option of an address or route changes the output or the report.
func TestEveryOption(t *testing.T) {
	result := func(list, entry string) string {
		cfg, report := importConfig(t, config.ElectRaft, instanceOn("eth0", oneVIP, block(list, entry)))
		return string(config.Render(*cfg)) + report
	}
	check := func(list, entry, option string) {
		if result(list, entry+" "+option) == result(list, entry) {
			t.Errorf("the option %q of %s is dropped silently, want it imported or reported", option, entry)
		}
	}
	arguments := map[string]string{
		"dev": "eth1", "scope": "link", "label": "eth0:1", "preferred_lft": "0", "peer": "10.0.0.9",
		"brd": "10.0.0.255", "broadcast": "10.0.0.127",
	}
	for option := range grammar.VIPOptions {
		if option != "nodad" { // quorate never runs duplicate address detection
			check("virtual_ipaddress", "10.0.0.201/24", option+" "+arguments[option])
		}
	}
	for _, option := range []string{"proto 99", "scope host", "src nowhere", "to 10.2.0.0/24", "mtu 1400"} {
		check("virtual_routes", "10.1.0.0/24 via 10.0.0.9", option)
	}
}

// A search for the arguments would fail on every node if the program shows a title in their place.
func TestTrackedProcessArguments(t *testing.T) {
	for lines, wantLoss := range map[string]bool{
		"process /usr/bin/app":               false,
		"process /usr/bin/app --port=80":     true,
		"process /usr/bin/app\nfull_command": true,
		"param_match initial\nprocess app":   true,
	} {
		text := block("vrrp_track_process p", lines) + instanceOn("eth0", oneVIP, "track_process { p }")
		res, report := importSecured(t, passwdWithDefault, text, "n1.conf")
		doc := must.Get(config.Parse("imported.yaml", res.YAML))(t).Document
		isLost := slices.ContainsFunc(res.Report.Findings, func(f Finding) bool {
			return f.Class == Lost && f.Text == grammar.ProcessNameText
		})
		if got := doc.Checks[0].Process; got != "app" || isLost != wantLoss {
			t.Errorf("import of %q: process = %q, loss reported = %t, want app and %t:\n%s",
				lines, got, isLost, wantLoss, report)
		}
	}
}
