// Command record regenerates docs/recordings: text captures of the CLI's terminal output for a real
// three-node cluster, and screenshots of the web UI.
//
// It requires root, tmux and chromium. Each recording is the screen content after one command has
// been typed on one node, in a terminal of a given size.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

func main() {
	binary := flag.String("binary", "bin/quorate", "path of the quorate binary")
	out := flag.String("out", "docs/recordings", "directory for the recordings")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := record(ctx, *binary, *out)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "record: %v\n", err)
		os.Exit(1)
	}
}

func record(ctx context.Context, binary, out string) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("recording creates network namespaces and needs root: run it with sudo")
	}
	if _, err := exec.LookPath("tmux"); err != nil {
		return fmt.Errorf("recording needs tmux (apt-get install tmux): %w", err)
	}
	binary, err = filepath.Abs(binary)
	if err != nil {
		return fmt.Errorf("find %s: %w", binary, err)
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return fmt.Errorf("create the output directory: %w", err)
	}
	// The recordings contain paths, so use the same directory in every run.
	dir := filepath.Join(os.TempDir(), "quorate")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("create the cluster's directory (remove it if an earlier run was killed): %w", err)
	}
	l, err := lab.New(lab.Options{Dir: dir})
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	defer func() { err = errors.Join(err, l.Close(), os.RemoveAll(dir)) }()
	c, err := lab.StartCluster(ctx, l, lab.ClusterOptions{
		Binary:      binary,
		HTTP:        true,
		ExtraGroups: "database:\n  addresses: [10.0.0.201/24]\n  placement: spread\n",
	})
	if err != nil {
		return err
	}
	r := &recorder{cluster: c, binary: binary, out: out}
	return r.recordAll(ctx)
}

// recordAll records every scene, and then takes the screenshots.
func (r *recorder) recordAll(ctx context.Context) error {
	owner, err := r.cluster.Owner(ctx)
	if err != nil {
		return err
	}
	other := r.cluster.OtherNode(owner)
	scenes := []scene{
		{name: "status", node: other, commands: []string{"quorate status"}, width: 120, height: 16},
		{name: "status-80", node: other, commands: []string{"quorate status"}, width: 80, height: 30},
		{name: "explain", node: other, commands: []string{"quorate explain " + lab.Group}, width: 100, height: 16},
		{name: "explain-timing", node: other, commands: []string{"quorate explain timing"}, width: 110, height: 70},
		{
			name: "move",
			node: other,
			commands: []string{"quorate move " + lab.Group + " " + other.Name,
				"quorate move " + lab.Group + " " + owner.Name},
			width:  100,
			height: 8,
		},
		{name: "watch", node: owner, commands: []string{"quorate watch"}, width: 100, height: 30, live: true},
		{name: "watch-40", node: owner, commands: []string{"quorate watch"}, width: 40, height: 30, live: true},
		{
			name:     "status-lost",
			node:     other,
			commands: []string{"quorate status"},
			width:    120,
			height:   24,
			before:   owner.Process().Kill,
			wait:     r.waitForFailover,
		},
		{name: "status-down", node: owner, commands: []string{"quorate status", "echo $?"}, width: 100, height: 12},
		{name: "events", node: other, commands: []string{"quorate events -n 8"}, width: 140, height: 14},
	}
	for _, sc := range scenes {
		fmt.Println(sc.name)
		if err := r.recordScene(ctx, sc); err != nil {
			return fmt.Errorf("%s: %w", sc.name, err)
		}
	}
	return r.screenshot(ctx, other)
}

// A scene is one recording: the commands to type on a node, and the size of the terminal.
type scene struct {
	name          string
	node          *lab.Node
	commands      []string
	width, height int
	live          bool                        // the last command runs until q is typed
	before        func() error                // changes the cluster before the recording; optional
	wait          func(context.Context) error // waits for that change to take effect; optional
}

// A recorder records commands on a cluster.
type recorder struct {
	cluster     *lab.Cluster
	binary, out string
}

// waitForFailover waits long enough for another node to take over the lost node's groups and report
// it.
func (r *recorder) waitForFailover(ctx context.Context) error { return lab.Sleep(ctx, 3*time.Second) }

const (
	prompt         = "$ "
	commandTimeout = 20 * time.Second
	watchDuration  = 3 * time.Second // how long a live view runs before it is captured
)

func (r *recorder) recordScene(ctx context.Context, sc scene) (err error) {
	if sc.before != nil {
		err = sc.before()
	}
	if err == nil && sc.wait != nil {
		err = sc.wait(ctx)
	}
	if err != nil {
		return err
	}
	t, err := r.openTerminal(ctx, sc)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	for i, line := range sc.commands {
		if err := t.tmux("send-keys", "-t", "0", line, "Enter"); err != nil {
			return err
		}
		if sc.live && i == len(sc.commands)-1 {
			if err := lab.Sleep(ctx, watchDuration); err != nil {
				return err
			}
		} else if err := t.waitForPrompts(i + 2); err != nil {
			return err
		}
	}
	text, err := t.screen()
	if err != nil {
		return err
	}
	if sc.live {
		err = t.tmux("send-keys", "-t", "0", "q")
	}
	text = strings.TrimSuffix(strings.TrimRight(text, " \n"), "\n"+strings.TrimSpace(prompt)) + "\n"
	return errors.Join(err, os.WriteFile(filepath.Join(r.out, sc.name+".txt"), []byte(text), 0o644))
}

// A terminal is a private tmux server on a node's host.
type terminal struct {
	name string // of tmux's socket
	host *lab.Host
}

// openTerminal starts a shell in which the quorate command connects to the daemon of the scene's
// node.
func (r *recorder) openTerminal(ctx context.Context, sc scene) (*terminal, error) {
	bin := filepath.Join(r.cluster.Lab.Dir(), "bin-"+sc.node.Name)
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return nil, fmt.Errorf("create the directory for the quorate wrapper script: %w", err)
	}
	script := fmt.Sprintf("#!/bin/sh\nexec %s \"$@\" --config %s\n", r.binary, sc.node.Config)
	if err := os.WriteFile(filepath.Join(bin, "quorate"), []byte(script), 0o755); err != nil {
		return nil, fmt.Errorf("write the quorate wrapper script: %w", err)
	}
	t := &terminal{name: fmt.Sprintf("quorate-record-%d-%s", os.Getpid(), sc.name), host: sc.node.Host}
	err := t.tmux("-f", "/dev/null", "new-session", "-d", "-x", fmt.Sprint(sc.width), "-y", fmt.Sprint(sc.height),
		fmt.Sprintf("env PATH=%s:$PATH PS1='%s' LC_ALL=C.UTF-8 sh", bin, sc.node.Name+prompt))
	if err == nil {
		err = t.tmux("set-option", "status", "off") // the status bar would occupy the last line
	}
	if err == nil {
		err = t.tmux("resize-window", "-t", "0", "-x", fmt.Sprint(sc.width), "-y", fmt.Sprint(sc.height))
	}
	if err == nil {
		err = t.waitForPrompts(1)
	}
	if err != nil {
		return nil, errors.Join(err, t.close())
	}
	return t, ctx.Err()
}

// tmux runs a tmux command on the host.
func (t *terminal) tmux(args ...string) error {
	_, err := t.output(args...)
	return err
}

func (t *terminal) output(args ...string) (string, error) {
	var b strings.Builder
	cmd := exec.Command("tmux", append([]string{"-u", "-L", t.name}, args...)...)
	cmd.Stdout = &b
	cmd.Stderr = &b
	err := t.host.Do(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return "", fmt.Errorf("tmux %s: %w: %s", strings.Join(args, " "), err, b.String())
	}
	return b.String(), nil
}

func (t *terminal) screen() (string, error) { return t.output("capture-pane", "-p", "-t", "0") }

// waitForPrompts waits until the screen and its scrollback contain n prompts.
func (t *terminal) waitForPrompts(n int) error {
	var text string
	for end := time.Now().Add(commandTimeout); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		var err error
		if text, err = t.output("capture-pane", "-p", "-S", "-", "-t", "0"); err != nil {
			return err
		}
		seen := 0
		for line := range strings.Lines(text) {
			if strings.Contains(line, prompt) ||
				strings.HasSuffix(strings.TrimRight(line, "\n"), strings.TrimSpace(prompt)) {
				seen++
			}
		}
		if seen >= n {
			return nil
		}
	}
	return fmt.Errorf("the command did not finish within %s; screen:\n%s", commandTimeout, text)
}

// close stops the shell and the tmux server.
func (t *terminal) close() error { return t.tmux("kill-server") }
