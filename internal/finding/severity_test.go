package finding

import "testing"

// TestReleasedNames checks the name of each severity in each output, on which scripts and nodes of
// other versions depend.
func TestReleasedNames(t *testing.T) {
	type names struct{ own, status, doctor string }
	for s, want := range map[Severity]names{
		OK:      {"ok", "ok", "ok"},
		Note:    {"note", "ok", "note"},
		Warning: {"warning", "warning", "warning"},
		Broken:  {"broken", "warning", "broken"},
		Outage:  {"outage", "outage", "broken"},
		Unsafe:  {"unsafe", "unsafe", "broken"},
	} {
		if got := (names{s.String(), s.Verdict().String(), s.ForDoctor().String()}); got != want {
			t.Errorf("the names of severity %d = %+v, want %+v", s, got, want)
		}
		if got, ok := ParseSeverity(want.own); got != s || !ok {
			t.Errorf("ParseSeverity(%q) = %v, %t; want %v, true", want.own, got, ok, s)
		}
	}
}

func TestUnmarshalText(t *testing.T) {
	for name, want := range map[string]Severity{"ok": OK, "broken": Broken, "outage": 0, "fatal": 0, "": 0} {
		var got Severity
		if err := got.UnmarshalText([]byte(name)); got != want || (err != nil) != (want == 0) {
			t.Errorf("UnmarshalText(%q) = %d, %v; want %d, or an error if that is 0", name, got, err, want)
		}
	}
}
