package readme

import "testing"

// TestDiagnosisOfImportedPair checks the findings that depend on systemd or on imported scripts. Package
// incidents has the whole table.
func TestDiagnosisOfImportedPair(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.importPair(t, "logger $3")
	s.makeOwner(t, "n1")
	s.run(t, "n3", "quorate status | grep '^OK: .*witness'")
	for _, in := range []struct{ host, fault, repair, headline string }{
		{"n2", "systemctl stop haproxy", "systemctl start haproxy", "n2.*check alive"},
		{"n2", "chmod -x /usr/local/bin/notify", "chmod +x /usr/local/bin/notify", "n2.*notify.*not executable"},
		{"n3", "systemctl stop quorate-witness", "systemctl start quorate-witness", "witness.*not running"},
	} {
		s.run(t, in.host, in.fault)
		for _, name := range []string{"n1", in.host} {
			s.hosts[name].await(t, "quorate status | grep '^[A-Z]*: .*"+in.headline+"' | grep -v 'more below'")
		}
		s.run(t, in.host, in.repair)
		s.hosts["n1"].await(t, "quorate status | grep ^OK")
	}
}
