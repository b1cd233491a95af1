package kernel

import (
	"fmt"
	"os"
	"strings"
)

// sysctlPath returns the /proc path of the sysctl net.VERSION.conf.DEVICE.NAME. device is an
// interface name or "all".
func sysctlPath(version, device, name string) string {
	return "/proc/sys/net/" + version + "/conf/" + device + "/" + name
}

func readSetting(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read sysctl: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// Sysctl reads the sysctl net.VERSION.conf.DEVICE.NAME in the Kernel's network namespace. version
// is "ipv4" or "ipv6", and device is an interface name or "all".
func (k *Kernel) Sysctl(version, device, name string) (value string, err error) {
	err = k.ns.Do(func() error {
		value, err = readSetting(sysctlPath(version, device, name))
		return err
	})
	return value, err
}

// SetSysctl writes a sysctl, named as in Sysctl. It skips the write if the value is already
// correct, because the file may be read-only.
func (k *Kernel) SetSysctl(version, device, name, value string) error {
	have, err := k.Sysctl(version, device, name)
	if err != nil || have == value {
		return err
	}
	return k.ns.Do(func() error { return os.WriteFile(sysctlPath(version, device, name), []byte(value), 0) })
}
