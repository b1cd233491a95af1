package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// For the engine to answer; it takes a second or two on an idle machine.
const engineLimit = time.Minute

// inside starts the engine so that all it makes ends with it: its processes are those of a PID
// namespace, and its mounts of a mount namespace. With a /run of its own it neither finds nor
// disturbs another engine on this machine.
const inside = `mount -t tmpfs run /run && exec "$@"`

// An engine is a Docker engine of the test's own, on a host of the lab. Containers are on networks
// of that host.
type engine struct {
	host    *lab.Host
	dir     string   // its data and its socket
	compose []string // the command: docker-compose, or docker compose
}

// start returns when the engine answers.
func (e *engine) start(ctx context.Context, l *lab.Lab) (err error) {
	for _, c := range [][]string{{"docker-compose"}, {"docker", "compose"}} {
		if exec.Command(c[0], append(c[1:], "version")...).Run() == nil {
			e.compose = c
			break
		}
	}
	if e.compose == nil {
		return errors.New("neither docker-compose nor `docker compose` is here: apt-get install docker-compose")
	}
	if e.host, err = l.AddHost("engine", 1); err != nil {
		return err
	}
	p, err := e.host.Start(lab.Command{Name: "dockerd", Nice: lab.PackagedNice, Args: []string{
		"unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", inside, "sh",
		"dockerd", "--host", "unix://" + e.socket(), "--data-root", filepath.Join(e.dir, "data"), "--exec-root",
		filepath.Join(e.dir, "exec"),
		"--pidfile", filepath.Join(e.dir, "pid"), "--exec-opt", "native.cgroupdriver=cgroupfs", "--cgroup-parent",
		"/" + e.cgroup(),
		"--bridge", "none", "--userland-proxy=false", "--default-cgroupns-mode", "private", // for systemd
	}})
	if err != nil {
		return err
	}
	if err := e.prefer(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, engineLimit)
	defer cancel()
	for {
		_, err := e.docker(ctx, nil, "version")
		if err == nil {
			return nil
		}
		if !p.Running() {
			return fmt.Errorf("the engine ended:\n%s", lastLines(p.Log))
		}
		if lab.Sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("the engine does not answer: %w\n%s", err, lastLines(p.Log))
		}
	}
}

// prefer gives all containers together the processor before a busy machine's other work, as the
// unit's niceness does for the daemon. Otherwise they share what one process gets.
func (e *engine) prefer() error {
	const weight = "16384" // 1024 is that of an ordinary process
	group := filepath.Join("/sys/fs/cgroup/cpu", e.cgroup())
	if _, err := os.Stat(filepath.Dir(group)); errors.Is(err, os.ErrNotExist) {
		// Cgroups of version 2: the engine makes the group, with the controllers that it needs.
		return nil
	}
	if err := os.Mkdir(group, 0o755); err != nil {
		return fmt.Errorf("make the containers' control group: %w", err)
	}
	if err := os.WriteFile(filepath.Join(group, "cpu.shares"), []byte(weight), 0); err != nil {
		return fmt.Errorf("set the containers' share of the processor: %w", err)
	}
	return nil
}

// cgroup is the control group of all containers.
func (e *engine) cgroup() string { return filepath.Base(e.dir) }

func (e *engine) socket() string { return filepath.Join(e.dir, "docker.sock") }

// tidy removes what an engine that has ended left.
func (e *engine) tidy() error {
	// Below it the groups of containers are gone with these; a group that is not empty stays, and
	// says so.
	var errs []error
	groups, _ := filepath.Glob("/sys/fs/cgroup/*/" + e.cgroup()) // fails only for a wrong pattern
	for _, g := range append(groups, "/sys/fs/cgroup/"+e.cgroup()) {
		if err := os.Remove(g); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, os.RemoveAll(e.dir))...)
}

// docker runs a command of the client, and returns what it printed.
func (e *engine) docker(ctx context.Context, in io.Reader, args ...string) (string, error) {
	return e.run(ctx, "", in, append([]string{"docker"}, args...)...)
}

// run runs a command against this engine.
func (e *engine) run(ctx context.Context, dir string, in io.Reader, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Stdin = in
	// The old builder takes images that are only here. The user's own settings and contexts are
	// left out. docker-compose would give up after a minute, which is too soon on a busy machine.
	cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+e.socket(), "DOCKER_BUILDKIT=0", "COMPOSE_HTTP_TIMEOUT=600",
		"DOCKER_CONFIG="+filepath.Join(e.dir, "config"))
	var out, said bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &said
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, tail(said.String()+out.String()))
	}
	return strings.TrimSpace(out.String()), nil
}

// lastLines is the end of a log, for an error.
func lastLines(log string) string {
	b, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	return tail(string(b))
}

func tail(text string) string {
	const lines = 15
	all := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
