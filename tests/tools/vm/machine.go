package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	bootTimeout  = 15 * time.Minute       // three parallel boots take 2 minutes on an idle CPU
	jobTimeout   = 20 * time.Minute       // for a command that takes seconds on an idle CPU
	pollInterval = 100 * time.Millisecond // for files in the shared directory
)

// A machine is an emulated virtual machine, which does not need KVM. Its disk persists across a
// power cut.
type machine struct {
	name   string
	number int // its address is 10.0.0.number

	lab   *lab.Lab
	image image
	disk  string // copy-on-write overlay of the base image
	share string // its subdirectory of the directory that all machines mount at /share
	tree  string // the repository, mounted at /tree
	qemu  *lab.Process
}

// newMachine creates a machine with a fresh disk. Its files are in the lab's directory.
func newMachine(l *lab.Lab, n int, img image) (*machine, error) {
	tree, err := os.Getwd()
	if err != nil {
		return nil, fmt.Errorf("find the sources: %w", err)
	}
	dir := l.Dir()
	m := &machine{name: fmt.Sprintf("n%d", n), number: n, lab: l, image: img, tree: tree}
	m.disk = filepath.Join(dir, m.name+".qcow2")
	m.share = filepath.Join(dir, "share", m.name)
	if err := os.MkdirAll(m.share, 0o755); err != nil {
		return nil, fmt.Errorf("create the shared directory of %s: %w", m.name, err)
	}
	out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b",
		filepath.Join(img.dir, "root.img"), m.disk).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("create the disk of %s: %w: %s", m.name, err, out)
	}
	return m, nil
}

// bootMachines boots n new machines in parallel, and calls build while they boot.
func bootMachines(ctx context.Context, l *lab.Lab, n int, img image, build func() error) (_ []*machine, err error) {
	machines := make([]*machine, n)
	for i := range machines {
		if machines[i], err = newMachine(l, i+1, img); err != nil {
			return nil, err
		}
	}
	var g errgroup.Group
	for _, m := range machines {
		g.Go(func() error { return m.boot(ctx) })
	}
	g.Go(build)
	return machines, g.Wait()
}

// namesByMAC maps the MAC addresses of the machines to their names.
func namesByMAC(machines []*machine) map[lab.MAC]string {
	names := map[lab.MAC]string{}
	for _, m := range machines {
		names[m.mac()] = m.name
	}
	return names
}

func (m *machine) address() string { return fmt.Sprintf("10.0.0.%d", m.number) }

func (m *machine) mac() lab.MAC { return lab.MAC{0x52, 0x54, 0, 0, 0, byte(m.number)} }

// boot starts the machine and waits until it accepts commands.
func (m *machine) boot(ctx context.Context) error {
	up := filepath.Join(m.share, "up")
	if err := os.Remove(up); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("boot %s: %w", m.name, err)
	}
	var err error
	m.qemu, err = m.lab.StartVM(m.name, lab.Command{Name: "qemu", Args: slices.Concat(m.image.qemu, []string{
		"-name", m.name, "-smp", "1", "-m", "700",
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-serial", "stdio",
		"-qmp", "unix:" + m.monitorSocket() + ",server=on,wait=off",
		"-kernel", filepath.Join(m.image.dir, "vmlinuz"), "-initrd", filepath.Join(m.image.dir, "initrd"),
		"-append", m.image.kernelArgs + " quiet net.ifnames=0 mitigations=off systemd.getty_auto=no" +
			" vm.name=" + m.name + " vm.address=" + m.address() + "/24",
		"-drive", "if=virtio,format=qcow2,file=" + m.disk,
		"-netdev", "tap,id=lan,script=no,downscript=no,ifname=" + m.name,
		"-device", "virtio-net-pci,netdev=lan,mac=" + m.mac().String(),
		"-virtfs", "local,security_model=none,mount_tag=share,path=" + filepath.Dir(m.share),
		"-virtfs", "local,security_model=none,readonly=on,mount_tag=tree,path=" + m.tree,
	})})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	if err := m.awaitFile(ctx, up); err != nil {
		return fmt.Errorf("boot %s: %w; console log: %s", m.name, err, m.qemu.Log)
	}
	return nil
}

// cutPower simulates a power failure by killing QEMU.
func (m *machine) cutPower() error { return m.qemu.Kill() }

// run runs a script on the machine as root, with jobTimeout, and returns its output.
func (m *machine) run(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	return m.runContext(ctx, script)
}

// runContext is like run, but is limited only by ctx.
func (m *machine) runContext(ctx context.Context, script string) (string, error) {
	job := filepath.Join(m.share, strconv.FormatInt(time.Now().UnixNano(), 10))
	if err := os.WriteFile(job+".new", []byte(script+"\n"), 0o644); err != nil {
		return "", fmt.Errorf("submit a job to %s: %w", m.name, err)
	}
	if err := os.Rename(job+".new", job+".job"); err != nil {
		return "", fmt.Errorf("submit a job to %s: %w", m.name, err)
	}
	waitErr := m.awaitFile(ctx, job+".rc")
	out, err := os.ReadFile(job + ".out")
	if err = errors.Join(waitErr, err); err != nil {
		return string(out), fmt.Errorf("%s: %w, while running: %s", m.name, err, script)
	}
	code, err := os.ReadFile(job + ".rc")
	if err != nil {
		return string(out), fmt.Errorf("%s: read the job's exit status: %w", m.name, err)
	}
	if rc := strings.TrimSpace(string(code)); rc != "0" {
		return string(out), fmt.Errorf("%s: exit status %s from: %s\n%s", m.name, rc, script, out)
	}
	return string(out), nil
}

// awaitFile waits until the file exists. It fails if QEMU exits first.
func (m *machine) awaitFile(ctx context.Context, file string) error {
	for {
		if _, err := os.Stat(file); err == nil {
			return nil
		}
		if !m.qemu.Running() {
			return fmt.Errorf("QEMU exited: %w", m.qemu.Wait(0))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}
