package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const base = "debian:bookworm-slim"

// standIns are images that the examples name and that cannot be fetched here: a Debian with the
// same programs.
var standIns = map[string]string{
	"nginx.Dockerfile":   "nginx:1.28-alpine",
	"haproxy.Dockerfile": "haproxy:3.2-alpine",
}

const golang = "golang:1.26-alpine"

// debian makes the image of which all others are made. cache keeps what takes long. The engine has
// no way out to the network.
func (e *engine) debian(ctx context.Context, cache string) error {
	debian := filepath.Join(cache, "debian-systemd.tar")
	if _, err := os.Stat(debian); errors.Is(err, os.ErrNotExist) {
		say("making a Debian of packages, once: some minutes")
		if out, err := exec.CommandContext(ctx, "tests/tools/compose/debian.sh", debian).CombinedOutput(); err != nil {
			return fmt.Errorf("make a Debian: %w: %s", err, tail(string(out)))
		}
	}
	_, err := e.docker(ctx, nil, "import", debian, base)
	return err
}

// images makes every image that the examples name.
func (e *engine) images(ctx context.Context, cache string) error {
	say("making the images that the examples name")
	for file, name := range standIns {
		if err := e.build(ctx, name, "tests/tools/compose/images/"+file, "tests/tools/compose/images"); err != nil {
			return err
		}
	}
	own, err := filepath.Glob("deploy/compose/*/*.Dockerfile")
	if err != nil {
		return err
	}
	for _, file := range own {
		name := "quorate-example-" + strings.TrimSuffix(filepath.Base(file), ".Dockerfile")
		if err := e.build(ctx, name, file, filepath.Dir(file)); err != nil {
			return err
		}
	}
	return e.quorate(ctx, cache)
}

// build makes an image of a folder, without the network.
func (e *engine) build(ctx context.Context, name, dockerfile, folder string) error {
	_, err := e.docker(ctx, nil, "build", "--network", "none", "--tag", name, "--file", dockerfile, folder)
	return err
}

// quorate makes its image as users do, from the sources as they are.
func (e *engine) quorate(ctx context.Context, cache string) error {
	say("compiling quorate, the first time for some minutes")
	folder, err := toolchain(ctx, cache)
	if err != nil {
		return err
	}
	tar := exec.CommandContext(ctx, "tar", "--dereference", "--anchored", "--exclude=./go/test", "--exclude=./go/doc",
		"--exclude=./go/api", "-cf", "-", "-C", folder, ".")
	if err := e.buildFrom(ctx, tar, golang, "golang.Dockerfile"); err != nil {
		return err
	}
	say("making quorate's image")
	sources := exec.CommandContext(ctx, "sh", "-c",
		"git ls-files -z --cached --others --exclude-standard | tar --null -T - -cf -")
	return e.buildFrom(ctx, sources, "quorate", "deploy/image/Dockerfile")
}

// buildFrom makes an image of the archive that a command prints.
func (e *engine) buildFrom(ctx context.Context, archive *exec.Cmd, name, dockerfile string) error {
	out, err := archive.StdoutPipe()
	if err != nil {
		return err
	}
	var said strings.Builder
	archive.Stderr = &said
	if err := archive.Start(); err != nil {
		return fmt.Errorf("pack the files for %s: %w", name, err)
	}
	_, err = e.docker(ctx, out, "build", "--network", "none", "--tag", name, "--file", dockerfile, "-")
	_, _ = io.Copy(io.Discard, out) // a build that failed may have left some of it
	if perr := archive.Wait(); perr != nil {
		err = errors.Join(err, fmt.Errorf("pack the files for %s: %w: %s", name, perr, said.String()))
	}
	return err
}

// toolchain returns a folder with links to this machine's Go and to the modules that quorate needs,
// and with what is compiled of them already, so that the image has not to compile all of it each
// time.
func toolchain(ctx context.Context, cache string) (string, error) {
	folder := filepath.Join(cache, "golang")
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return "", err
	}
	env, err := exec.CommandContext(ctx, "go", "env", "GOROOT", "GOMODCACHE", "GOPROXY").Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	at := strings.Split(string(env), "\n")
	link := filepath.Join(folder, "go")
	if err := os.Remove(link); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	dockerfile, err := os.ReadFile("tests/tools/compose/images/golang.Dockerfile")
	if err == nil {
		err = errors.Join(os.Symlink(at[0], link),
			os.WriteFile(filepath.Join(folder, "golang.Dockerfile"), dockerfile, 0o644))
	}
	if err != nil {
		return "", err
	}
	compile := "go mod download && CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w' -o /dev/null ./cmd/quorate"
	cmd := exec.CommandContext(ctx, "sh", "-c", compile)
	cmd.Env = append(os.Environ(), "GOFLAGS=-modcacherw", "GOMODCACHE="+filepath.Join(folder, "modules"),
		"GOCACHE="+filepath.Join(folder, "compiled"),
		"GOPROXY=file://"+at[1]+"/cache/download,"+at[2])
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("compile quorate: %w: %s", err, tail(string(out)))
	}
	return folder, nil
}
