package installed

import (
	"testing"
	"testing/fstest"
)

func TestSearchIgnoresScriptsOfPackages(t *testing.T) {
	script := &fstest.MapFile{Data: []byte("#!/bin/sh\nnohup app\n")}
	root := fstest.MapFS{"usr/sbin/service": script, "opt/service": script}
	for program, want := range map[string]int{"/usr/sbin/service": 0, "/opt/service": 1} {
		if got := Search(root, commandCheck("", program), StartsInBackground); len(got) != want {
			t.Errorf("Search() in %s = %v, want %d matches", program, got, want)
		}
	}
}

func TestSearchIdioms(t *testing.T) {
	idioms := map[string]Idiom{"background": StartsInBackground, "service": StartsService, "trap": TrapsTermination}
	for text, want := range map[string]string{
		"app & sleep 1":                                               "background",
		"{ app; app; } &":                                             "background",
		"systemctl \\\n restart app":                                  "service",
		"/etc/init.d/app start":                                       "service",
		"trap 'rm /run/x' INT TERM":                                   "trap",
		"q='a & b'; mysql -e \"$q\"":                                  "",
		"su app <<EOF\napp &\nEOF":                                    "background",
		"sudo -iu app <<EOF\napp & # start it\nEOF":                   "background",
		"sudo mail root <<EOF\napp &\nEOF":                            "",
		"python3 <<EOF\nos.system(\"\"\"\napp &\n\"\"\")\nEOF":        "background",
		`python3 -c 'run(["trap", "x", "TERM"])'`:                     "",
		`python3 -c 'get("http://x/?a=1&" + q)'`:                      "",
		`perl -e 'system("/etc/init.d/" . $name . " start")'`:         "service",
		`python3 -c 'call(["sudo", "service", name, "restart"])'`:     "service",
		`python3 -c 'os.system("service {} start".format(name))'`:     "service",
		"systemctl try-restart app":                                   "service",
		"service app status --no_restart":                             "",
		"cd /etc/init.d && ./app start":                               "service",
		`python3 -c 'call(["service", c.get("a", "b"), "restart"])'`:  "service",
		"./check status --no-restart":                                 "",
		`python3 -c 'os.system("service" + " " + name + " restart")'`: "service",
		"trap 'exit 0' HUP":                                           "",
		"logger 'run nohup app &'":                                    "",
		"echo 'the service did not start'":                            "",
	} {
		for name, idiom := range idioms {
			got := Search(fstest.MapFS{}, commandCheck("", "/bin/sh", "-c", text), idiom)
			if found := len(got) > 0; found != (name == want) {
				t.Errorf("Search(%q, %s) found a match = %t, want %t", text, name, found, !found)
			}
		}
	}
}
