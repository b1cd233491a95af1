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

// engineTimeout limits the engine's startup, which takes a second or two on an idle machine.
const engineTimeout = time.Minute

// privateRunScript runs the engine with a private /run, so that it cannot interfere with another
// engine on this machine. The engine also has its own PID and mount namespaces, so its processes
// and mounts disappear when it exits.
const privateRunScript = `mount -t tmpfs run /run && exec "$@"`

// An engine is a private Docker engine on a lab host. The containers' networks are on that host.
type engine struct {
	host    *lab.Host
	dir     string   // holds the engine's data and socket
	compose []string // the command: docker-compose, or docker compose
}

// start starts the engine and waits until it responds.
func (e *engine) start(ctx context.Context, l *lab.Lab) (err error) {
	for _, c := range [][]string{{"docker-compose"}, {"docker", "compose"}} {
		if exec.Command(c[0], append(c[1:], "version")...).Run() == nil {
			e.compose = c
			break
		}
	}
	if e.compose == nil {
		return errors.New("neither docker-compose nor `docker compose` is installed: apt-get install docker-compose")
	}
	if e.host, err = l.AddHost("engine", 1); err != nil {
		return err
	}
	p, err := e.host.Start(lab.Command{Name: "dockerd", Nice: lab.PackagedNice, Args: []string{
		"unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", privateRunScript, "sh",
		"dockerd", "--host", "unix://" + e.socket(), "--data-root", filepath.Join(e.dir, "data"),
		"--exec-root", filepath.Join(e.dir, "exec"), "--pidfile", filepath.Join(e.dir, "pid"),
		"--exec-opt", "native.cgroupdriver=cgroupfs", "--cgroup-parent", "/" + e.cgroup(),
		"--bridge", "none", "--userland-proxy=false", "--default-cgroupns-mode", "private", // for systemd
	}})
	if err != nil {
		return err
	}
	if err := e.raiseCPUWeight(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	for {
		_, err := e.docker(ctx, nil, "version")
		if err == nil {
			return nil
		}
		if !p.Running() {
			return fmt.Errorf("dockerd exited:\n%s", lastLines(p.Log))
		}
		if lab.Sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("dockerd is not responding: %w\n%s", err, lastLines(p.Log))
		}
	}
}

// raiseCPUWeight gives the containers priority over other load on the machine, as Nice in the
// systemd unit does for the daemon. By default they would share the CPU time of a single process.
func (e *engine) raiseCPUWeight() error {
	const weight = "16384" // an ordinary process has 1024
	group := filepath.Join("/sys/fs/cgroup/cpu", e.cgroup())
	if _, err := os.Stat(filepath.Dir(group)); errors.Is(err, os.ErrNotExist) {
		// With cgroup v2, the engine creates the cgroup and enables the controllers that it needs.
		return nil
	}
	if err := os.Mkdir(group, 0o755); err != nil {
		return fmt.Errorf("create the containers' cgroup: %w", err)
	}
	if err := os.WriteFile(filepath.Join(group, "cpu.shares"), []byte(weight), 0); err != nil {
		return fmt.Errorf("set the containers' CPU shares: %w", err)
	}
	return nil
}

// cgroup returns the name of the parent cgroup of all containers.
func (e *engine) cgroup() string { return filepath.Base(e.dir) }

func (e *engine) socket() string { return filepath.Join(e.dir, "docker.sock") }

// cleanUp removes the cgroups and files of an engine that has exited.
func (e *engine) cleanUp() error {
	// The containers' own cgroups were removed with the containers. If the parent is not empty, it
	// stays and an error is returned.
	var errs []error
	groups, _ := filepath.Glob("/sys/fs/cgroup/*/" + e.cgroup()) // fails only for a malformed pattern
	for _, g := range append(groups, "/sys/fs/cgroup/"+e.cgroup()) {
		if err := os.Remove(g); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, os.RemoveAll(e.dir))...)
}

// docker runs the docker CLI and returns its output.
func (e *engine) docker(ctx context.Context, in io.Reader, args ...string) (string, error) {
	return e.run(ctx, "", in, append([]string{"docker"}, args...)...)
}

// run runs a command against this engine.
func (e *engine) run(ctx context.Context, dir string, in io.Reader, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Stdin = in
	// The legacy builder accepts base images that exist only locally. DOCKER_CONFIG hides the
	// user's settings and contexts. docker-compose's default timeout of one minute is too short on
	// a busy machine.
	cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+e.socket(), "DOCKER_BUILDKIT=0", "COMPOSE_HTTP_TIMEOUT=600",
		"DOCKER_CONFIG="+filepath.Join(e.dir, "config"))
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s: %w: %s",
			strings.Join(args, " "), err, tail(stderr.String()+stdout.String()))
	}
	return strings.TrimSpace(stdout.String()), nil
}

// lastLines returns the end of a log file, for use in an error message.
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
