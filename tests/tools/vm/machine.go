package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	bootLimit = 15 * time.Minute       // three at once take two minutes on an idle processor
	jobLimit  = 20 * time.Minute       // of a command that takes seconds on an idle processor
	lookEvery = 100 * time.Millisecond // for a file in the shared folder
)

// A machine is a virtual one, emulated: it needs no KVM. Its disk holds what was written to it over
// a cut of its power.
type machine struct {
	name   string
	number int // its address is 10.0.0.number

	lab   *lab.Lab
	image string // folder of the image that it boots
	disk  string // its own changes to the image
	share string // its folder in the one that all machines have as /share
	tree  string // the sources, which it has as /tree
	qemu  *lab.Process
}

// newMachine makes a machine with a fresh disk. Its folders are below dir.
func newMachine(l *lab.Lab, n int, image, dir, tree string) (*machine, error) {
	m := &machine{name: fmt.Sprintf("n%d", n), number: n, lab: l, image: image, tree: tree}
	m.disk = filepath.Join(dir, m.name+".qcow2")
	m.share = filepath.Join(dir, "share", m.name)
	if err := os.MkdirAll(m.share, 0o755); err != nil {
		return nil, fmt.Errorf("make the folder of %s: %w", m.name, err)
	}
	out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b",
		filepath.Join(image, "root.img"), m.disk).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("make the disk of %s: %w: %s", m.name, err, out)
	}
	return m, nil
}

func (m *machine) address() string { return fmt.Sprintf("10.0.0.%d", m.number) }

func (m *machine) mac() lab.MAC { return lab.MAC{0x52, 0x54, 0, 0, 0, byte(m.number)} }

// boot gives it power, and returns when it takes commands.
func (m *machine) boot(ctx context.Context) error {
	up := filepath.Join(m.share, "up")
	if err := os.Remove(up); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("boot %s: %w", m.name, err)
	}
	var err error
	m.qemu, err = m.lab.StartVM(m.name, lab.Command{Name: "qemu", Args: []string{
		"qemu-system-x86_64", "-name", m.name, "-machine", "q35,accel=tcg", "-cpu", "Westmere", "-smp", "1", "-m",
		"700",
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-serial", "stdio",
		"-qmp", "unix:" + m.monitorSocket() + ",server=on,wait=off",
		"-kernel", filepath.Join(m.image, "vmlinuz"), "-initrd", filepath.Join(m.image, "initrd"),
		"-append", "console=ttyS0 quiet net.ifnames=0 mitigations=off systemd.getty_auto=no" +
			" vm.name=" + m.name + " vm.address=" + m.address() + "/24",
		"-drive", "if=virtio,format=qcow2,file=" + m.disk,
		"-netdev", "tap,id=lan,script=no,downscript=no,ifname=" + m.name, "-device",
		"virtio-net-pci,netdev=lan,mac=" + m.mac().String(),
		"-virtfs", "local,security_model=none,mount_tag=share,path=" + filepath.Dir(m.share),
		"-virtfs", "local,security_model=none,readonly=on,mount_tag=tree,path=" + m.tree,
	}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, bootLimit)
	defer cancel()
	if err := m.await(ctx, up); err != nil {
		return fmt.Errorf("boot %s: %w; its console is %s", m.name, err, m.qemu.Log)
	}
	return nil
}

// cutPower ends it as a pulled plug would.
func (m *machine) cutPower() error { return m.qemu.Kill() }

// do runs a script there as root, and returns what it printed.
func (m *machine) do(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, jobLimit)
	defer cancel()
	return m.doLong(ctx, script)
}

// doLong is do for what may take as long as ctx lets it.
func (m *machine) doLong(ctx context.Context, script string) (string, error) {
	job := filepath.Join(m.share, strconv.FormatInt(time.Now().UnixNano(), 10))
	if err := os.WriteFile(job+".new", []byte(script+"\n"), 0o644); err != nil {
		return "", fmt.Errorf("tell %s what to do: %w", m.name, err)
	}
	if err := os.Rename(job+".new", job+".job"); err != nil {
		return "", fmt.Errorf("tell %s what to do: %w", m.name, err)
	}
	waited := m.await(ctx, job+".rc")
	out, err := os.ReadFile(job + ".out")
	if err = errors.Join(waited, err); err != nil {
		return string(out), fmt.Errorf("%s: %w, at: %s", m.name, err, script)
	}
	code, err := os.ReadFile(job + ".rc")
	if err != nil {
		return string(out), fmt.Errorf("%s: how it ended: %w", m.name, err)
	}
	if rc := strings.TrimSpace(string(code)); rc != "0" {
		return string(out), fmt.Errorf("%s: exit status %s of: %s\n%s", m.name, rc, script, out)
	}
	return string(out), nil
}

// await returns when the file is there.
func (m *machine) await(ctx context.Context, file string) error {
	for {
		if _, err := os.Stat(file); err == nil {
			return nil
		}
		if !m.qemu.Running() {
			return fmt.Errorf("the machine ended: %w", m.qemu.Wait(0))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(lookEvery):
		}
	}
}
