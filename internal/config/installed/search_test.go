package installed

import (
	"regexp"
	"testing"
	"testing/fstest"
)

func TestSearchIgnoresScriptsOfPackages(t *testing.T) {
	script := &fstest.MapFile{Data: []byte("#!/bin/sh\nnohup app\n")}
	root := fstest.MapFS{"usr/sbin/service": script, "opt/service": script}
	for program, want := range map[string]int{"/usr/sbin/service": 0, "/opt/service": 1} {
		if got := Search(root, commandCheck("", program), regexp.MustCompile("nohup")); len(got) != want {
			t.Errorf("Search() in %s = %v, want %d matches", program, got, want)
		}
	}
}
