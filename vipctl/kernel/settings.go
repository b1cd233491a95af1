package kernel

import (
	"fmt"
	"os"
	"strings"
)

// conf returns the file for a setting of a device, or of "all". For sysctl that is net.VERSION.conf.DEVICE.NAME.
func sysctlPath(version, device, name string) string {
	return "/proc/sys/net/" + version + "/conf/" + device + "/" + name
}

func readSetting(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read setting: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// Setting reads a setting of a device, or of "all", in the Kernel's network namespace.
func (k *Kernel) Setting(version, device, name string) (value string, err error) {
	err = k.ns.Do(func() error {
		value, err = readSetting(sysctlPath(version, device, name))
		return err
	})
	return value, err
}

// Set changes a setting if it has another value. It does not write it otherwise, because the file may be read-only and
// right.
func (k *Kernel) Set(version, device, name, value string) error {
	have, err := k.Setting(version, device, name)
	if err != nil || have == value {
		return err
	}
	return k.ns.Do(func() error { return os.WriteFile(sysctlPath(version, device, name), []byte(value), 0) })
}
