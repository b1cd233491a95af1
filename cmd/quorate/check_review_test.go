package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestCheckWarnsAboutKeepalivedHabits checks that these findings are reported, and that they do not
// change the exit status, on which reloads depend.
func TestCheckWarnsAboutKeepalivedHabits(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	script := filepath.Join(dir, "check.sh")
	must.Do(t, os.WriteFile(script, []byte("#!/bin/sh\npidof nginx || systemctl stop keepalived\n"), 0o755))
	file := configure(t, dir, "checks: {app: {command: ["+script+"], weight: -2}}\n"+
		"vips: {web: {addresses: [10.0.0.200/24], placement: priority, priority: {n1: 150, n2: 100}, checks: [app]}}\n")
	code, stdout, stderr := quorate(t, "check", file)
	for _, want := range []string{"check.sh (line 2) fails over by stopping keepalived",
		"the weights can never move this group"} {
		if code != exitOK || !strings.Contains(stdout, want) {
			t.Errorf("check: exit %d, want exit 0 and the warning %q; output:\n%s%s", code, want, stdout, stderr)
		}
	}
}

// TestUnprivilegedContainer runs the command as root of a user namespace, as in unprivileged LXC.
func TestUnprivilegedContainer(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "key")
	file := filepath.Join(dir, "quorate.yaml")
	if code, _, stderr := quorate(t, "keygen", "--out", key); code != exitOK {
		t.Fatalf("keygen: exit %d, want 0; stderr: %s", code, stderr)
	}
	inNamespaces := func(name string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Env = append(os.Environ(), exampleRoot+"="+dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
		}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	// Ubuntu 24.04 lets any user create a user namespace, but denies all capabilities inside it.
	if out, err := inNamespaces("ip", "link", "set", "lo", "up"); err != nil {
		t.Skipf("cannot configure a network in a user namespace: %v: %s", err, out)
	}
	inContainer := func(fence, command string) (string, error) {
		must.Do(t, os.WriteFile(file, []byte("{cluster: c, node: n1, peers: [127.0.0.1:7950], vips: {}, fence: "+fence+
			", key_file: "+key+", data_dir: "+dir+"/data, socket: "+dir+"/sock}"), 0o600))
		script := `ip link set lo up && exec timeout 60 "$0" ` + command + ` "$1"`
		return inNamespaces("sh", "-c", script, must.Get(os.Executable())(t), file)
	}
	for _, command := range []string{"check", "run --config"} {
		out, err := inContainer("bpf", command)
		if err == nil || !strings.Contains(out, "unprivileged container") ||
			!strings.Contains(out, "fence: lifetime") || strings.Contains(out, "5.11") {
			t.Errorf("%s with fence: bpf returned %v, want an error that mentions "+
				"an unprivileged container and fence: lifetime, but not Linux 5.11:\n%s",
				command, err, out)
		}
	}
	if out, err := inContainer("lifetime", "check"); err != nil {
		t.Errorf("check with fence: lifetime failed in an unprivileged container: %v\n%s", err, out)
	}
}
