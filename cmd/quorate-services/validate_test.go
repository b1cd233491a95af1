package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestValidateFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--pool=10.0.0.208/28 --preempt=1m --interface=eth0": "",
		"--http=:7962 --proxy-health=":                       "",

		"--prempt=1m":           "prempt",
		"--preempt=soon":        "preempt",
		"--preempt=-1m":         "--preempt",
		"--pool=10.0.0.300/28":  "10.0.0.300",
		"--unclassed false":     "unexpected argument",
		"--help":                "help",
		"--proxy-health=:10256": "--proxy-health",
		"--http=:9000":          "--http",
		"--http=127.0.0.1:7962": "--http",
		"--class=a/b/c":         "class",
		"--pool-namespaces=a;b": "--pool-namespaces",
		"--part=":               "--part",
		"--part=a/b":            "a/b",
		"--interface=eth/0":     "eth/0",
	} {
		err := newController().validateFlags(strings.Fields("--nodes --http=[10.0.0.1]:7962 " + args))
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("validateFlags(%q) = %v, want an error with %q (nil if that is empty)", args, err, want)
		}
	}
}
