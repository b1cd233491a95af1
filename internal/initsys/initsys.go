// Package initsys words the advice that depends on the host's init system. Messages are composed
// from its phrases, so that a host without systemd, such as a container, is not told to run
// systemctl or journalctl.
package initsys

import (
	"cmp"
	"strings"
)

// host describes the host of this process.
var host struct {
	withoutSystemd bool
	daemonLogFile  string
}

// DisableSystemd selects the phrases for a host without systemd. logFile is the path of the daemon's
// log, or "" if it is unknown. DisableSystemd must be called before any phrase is used.
func DisableSystemd(logFile string) {
	host.withoutSystemd = true
	host.daemonLogFile = logFile
}

// A Service is a program that the init system runs.
type Service struct {
	unit string // the systemd unit
	name string // how a sentence refers to the program
}

var (
	Daemon     = Service{"quorate", "the daemon"}
	Witness    = Service{"quorate-witness", "the witness"}
	Keepalived = Service{"keepalived", "keepalived"}
)

// StartWitness is like Witness.Enable, but names the command if there is no systemd unit.
func StartWitness() string {
	if host.withoutSystemd {
		return "start `quorate witness` with the same flags as before"
	}
	return Witness.Enable()
}

// StopKeepalivedVRRP returns the instruction to make keepalived give up its VIPs permanently.
// Disabling a keepalived that is also a load balancer would stop its virtual servers.
func StopKeepalivedVRRP() string {
	return Keepalived.Disable() + " (if it has virtual servers, restart it with -C instead)"
}

// Stop returns the instruction to stop the service.
func (s Service) Stop() string { return s.instruction("stop", "stop") }

// Restart returns the instruction to restart the service.
func (s Service) Restart() string { return s.instruction("restart", "restart") }

// Enable returns the instruction to start the service now and at every boot.
func (s Service) Enable() string { return s.instruction("enable --now", "start") }

// EnableUnit is like Service.Enable for the systemd unit with the given file name.
func EnableUnit(file string) string {
	return Service{strings.TrimSuffix(file, ".service"), file}.Enable()
}

// Disable returns the instruction to stop the service permanently.
func (s Service) Disable() string { return s.instruction("disable --now", "stop") }

func (s Service) instruction(systemctlArgs, verb string) string {
	if host.withoutSystemd {
		return verb + " " + s.name
	}
	return "run `systemctl " + systemctlArgs + " " + s.unit + "`"
}

// Log names the place where the service's log can be read.
func (s Service) Log() string {
	if !host.withoutSystemd {
		return "`journalctl -u " + s.unit + "`"
	}
	if s == Daemon {
		return cmp.Or(host.daemonLogFile, "the daemon's log")
	}
	return s.name + "'s log"
}

// Status names the place that shows whether the service is running.
func (s Service) Status() string {
	if host.withoutSystemd {
		return s.Log()
	}
	return "`systemctl status " + s.unit + "`"
}
