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

const baseImage = "debian:bookworm-slim"

// substituteImages maps Dockerfiles to the official images that they replace. The engine cannot
// pull images, so each is built from Debian with the same program.
var substituteImages = map[string]string{
	"nginx.Dockerfile":   "nginx:1.28-alpine",
	"haproxy.Dockerfile": "haproxy:3.2-alpine",
}

const golangImage = "golang:1.27-alpine"

// importBaseImage imports the Debian image on which all others are based, because the engine has no
// internet access. The archive is built once and kept in the cache directory.
func (e *engine) importBaseImage(ctx context.Context, cache string) error {
	debian := filepath.Join(cache, "debian-systemd.tar")
	if _, err := os.Stat(debian); errors.Is(err, os.ErrNotExist) {
		logf("building the Debian base image (first run only; takes a few minutes)")
		if out, err := exec.CommandContext(ctx, "tests/tools/compose/debian.sh", debian).CombinedOutput(); err != nil {
			return fmt.Errorf("build the Debian base image: %w: %s", err, tail(string(out)))
		}
	}
	_, err := e.docker(ctx, nil, "import", debian, baseImage)
	return err
}

// buildImages builds every image that the examples use.
func (e *engine) buildImages(ctx context.Context, cache string) error {
	logf("building the images for the examples")
	for file, name := range substituteImages {
		if err := e.build(ctx, name, "tests/tools/compose/images/"+file, "tests/tools/compose/images"); err != nil {
			return err
		}
	}
	dockerfiles, err := filepath.Glob("deploy/compose/*/*.Dockerfile")
	if err != nil {
		return err
	}
	for _, file := range dockerfiles {
		name := "quorate-example-" + strings.TrimSuffix(filepath.Base(file), ".Dockerfile")
		if err := e.build(ctx, name, file, filepath.Dir(file)); err != nil {
			return err
		}
	}
	return e.buildQuorateImage(ctx, cache)
}

// build builds an image from a directory, without network access.
func (e *engine) build(ctx context.Context, name, dockerfile, dir string) error {
	_, err := e.docker(ctx, nil, "build", "--network", "none", "--tag", name, "--file", dockerfile, dir)
	return err
}

// buildQuorateImage builds the quorate image from the working tree, with the shipped Dockerfile.
func (e *engine) buildQuorateImage(ctx context.Context, cache string) error {
	logf("compiling quorate (the first build takes a few minutes)")
	dir, err := prepareToolchain(ctx, cache)
	if err != nil {
		return err
	}
	tar := exec.CommandContext(ctx, "tar", "--dereference", "--anchored", "--exclude=./go/test", "--exclude=./go/doc",
		"--exclude=./go/api", "-cf", "-", "-C", dir, ".")
	if err := e.buildFrom(ctx, tar, golangImage, "golang.Dockerfile"); err != nil {
		return err
	}
	logf("building the quorate image")
	sources := exec.CommandContext(ctx, "sh", "-c",
		"git ls-files -z --cached --others --exclude-standard | tar --null -T - -cf -")
	return e.buildFrom(ctx, sources, "quorate", "deploy/image/Dockerfile")
}

// buildFrom builds an image whose context is the tar archive that a command writes to stdout.
func (e *engine) buildFrom(ctx context.Context, archive *exec.Cmd, name, dockerfile string) error {
	out, err := archive.StdoutPipe()
	if err != nil {
		return err
	}
	var stderr strings.Builder
	archive.Stderr = &stderr
	if err := archive.Start(); err != nil {
		return fmt.Errorf("archive the build context of %s: %w", name, err)
	}
	_, err = e.docker(ctx, out, "build", "--network", "none", "--tag", name, "--file", dockerfile, "-")
	_, _ = io.Copy(io.Discard, out) // a failed build may not have read the whole archive
	if perr := archive.Wait(); perr != nil {
		err = errors.Join(err, fmt.Errorf("archive the build context of %s: %w: %s", name, perr, stderr.String()))
	}
	return err
}

// prepareToolchain returns a directory with a link to this machine's Go, the modules that quorate
// needs, and a warm build cache, so that the image build does not recompile everything.
func prepareToolchain(ctx context.Context, cache string) (string, error) {
	dir := filepath.Join(cache, "golang")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	env, err := exec.CommandContext(ctx, "go", "env", "GOROOT", "GOMODCACHE", "GOPROXY").Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	goEnv := strings.Split(string(env), "\n")
	link := filepath.Join(dir, "go")
	if err := os.Remove(link); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	dockerfile, err := os.ReadFile("tests/tools/compose/images/golang.Dockerfile")
	if err == nil {
		err = errors.Join(os.Symlink(goEnv[0], link),
			os.WriteFile(filepath.Join(dir, "golang.Dockerfile"), dockerfile, 0o644))
	}
	if err != nil {
		return "", err
	}
	// The image has the controller too, which is a separate module.
	const build = "CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w' -o /dev/null"
	compile := "go mod download && " + build + " ./cmd/quorate && cd cmd/quorate-services && " + build + " ."
	cmd := exec.CommandContext(ctx, "sh", "-c", compile)
	cmd.Env = append(os.Environ(), "GOFLAGS=-modcacherw", "GOMODCACHE="+filepath.Join(dir, "modules"),
		"GOCACHE="+filepath.Join(dir, "compiled"),
		"GOPROXY=file://"+goEnv[1]+"/cache/download,"+goEnv[2])
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("compile quorate: %w: %s", err, tail(string(out)))
	}
	return dir, nil
}
