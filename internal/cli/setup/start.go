package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"log/syslog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/config"
)

const (
	// unitConfig is the configuration file of the daemon that systemd starts.
	systemdConfigFile = "/etc/quorate/quorate.yaml"
	// startTime is how long to wait until the daemon answers on its socket. Usually it takes some ten milliseconds.
	startTimeout = 20 * time.Second
	// lookEvery is how often the socket is tried during that time.
	pollInterval = 20 * time.Millisecond
	// These files have the process ids of the daemon and of the process that serves an invitation. They are in the directory of
	// the socket. The scripts of the deb and rpm packages use them too, to end these processes.
	daemonPIDFile, joinServerPIDFile = "quorate.pid", "invitation.pid"
)

// Start starts the daemon with the configuration at file. If systemd runs on this host, the daemon becomes a service of it.
// Else, as in a container, it becomes a process of its own, and Start waits until it answers on its socket. how says in words
// which of the two it is.
func StartDaemon(ctx context.Context, file string, cfg *config.Config) (how string, err error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return startDetached(ctx, file, cfg)
	}
	if file != systemdConfigFile {
		return "", fmt.Errorf("the service reads %s: start this one yourself: quorate run --config %s", systemdConfigFile, file)
	}
	if out, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", "quorate").CombinedOutput(); err != nil {
		return "", fmt.Errorf("systemctl enable --now quorate: %w: %s; journalctl -u quorate says more", err, bytes.TrimSpace(out))
	}
	return "as a service: systemctl status quorate", nil
}

// startAlone starts the daemon in a session of its own, so that it goes on when this program ends.
func startDetached(ctx context.Context, file string, cfg *config.Config) (string, error) {
	runDir := filepath.Dir(cfg.Socket)
	if err := os.MkdirAll(runDir, 0o755); err != nil {
		return "", wrapWriteError(runDir, err)
	}
	path := filepath.Join(filepath.Dir(cfg.DataDir), "quorate.log")
	if cfg.DataDir == config.DefaultDataDir {
		path = "/var/log/quorate.log"
	}
	log, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return "", wrapWriteError(path, err)
	}
	defer log.Close()
	cmd, err := detachedCommand("run", "--config", file)
	if err != nil {
		return "", err
	}
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return "", fmt.Errorf("start the daemon: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		if conn, err := net.Dial("unix", cfg.Socket); err == nil {
			conn.Close()
			break
		}
		select {
		case err := <-exited:
			return "", fmt.Errorf("the daemon ended at once (%v); %s says why: %s", err, path, lastLine(path))
		case <-ctx.Done():
			return "", fmt.Errorf("the daemon does not answer on %s; see %s: %w", cfg.Socket, path, ctx.Err())
		case <-time.After(pollInterval):
		}
	}
	if err := writePID(cfg, daemonPIDFile, cmd.Process.Pid); err != nil {
		return "", err
	}
	return fmt.Sprintf("by itself, until the next boot, since there is no systemd: process %d, log %s", cmd.Process.Pid, path), nil
}

func lastLine(path string) string {
	text, _ := os.ReadFile(path) // the message names the file
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}

// detached returns a command that runs this program with other arguments, in a session of its own.
func detachedCommand(args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	cmd := exec.Command(self, args...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	return cmd, nil
}

// portAbove is the difference between the node's port and the port for invitations. If that port is in use, another one is taken.
const joinPortOffset = 2

// ServeCommand is the hidden command with which Invite starts this program again to serve an invitation.
const ServeCommand = "serve-invitation"

// Invite makes an invitation to the cluster of the configuration at file, and starts a process that serves it as long as it is
// valid. An earlier invitation ends.
func IssueJoinToken(file string, cfg *config.Config, ttl time.Duration) (JoinToken, error) {
	revokeJoinToken(cfg)
	addr := netip.AddrPortFrom(cfg.Address.Addr(), cfg.Address.Port()+joinPortOffset)
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(addr))
	if errors.Is(err, syscall.EADDRINUSE) { // Any free port will do, because the invitation names it.
		l, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(addr.Addr(), 0)))
	}
	if err != nil {
		return JoinToken{}, fmt.Errorf("serve an invitation: %w", err)
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		return JoinToken{}, fmt.Errorf("serve an invitation: %w", err)
	}
	defer socket.Close()
	token := NewJoinToken(l.Addr().(*net.TCPAddr).AddrPort(), time.Now().Add(ttl))
	cmd, err := detachedCommand(ServeCommand, file)
	if err != nil {
		return token, err
	}
	cmd.ExtraFiles = []*os.File{socket}
	in, err := cmd.StdinPipe() // The secret goes this way because other users can read the command line of a process.
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		_, err = in.Write([]byte(token.String() + "\n"))
		err = errors.Join(err, in.Close(), writePID(cfg, joinServerPIDFile, cmd.Process.Pid), cmd.Process.Release())
	}
	if err != nil {
		return token, fmt.Errorf("serve an invitation: %w", err)
	}
	return token, nil
}

// writePID notes the id of a process in a file beside the socket.
func writePID(cfg *config.Config, file string, pid int) error {
	path := filepath.Join(filepath.Dir(cfg.Socket), file)
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(strconv.Itoa(pid)+"\n"), 0o644)
	}
	if err != nil {
		return wrapWriteError(path, err)
	}
	return nil
}

// ServeInvitation serves an invitation in the process that Invite has started. text is the invitation, and ask becomes the
// field Ask of Host. Messages go to the system's log.
func ServeJoinToken(ctx context.Context, file, text string, queryCluster func(context.Context, *config.Config) ClusterInfo) error {
	token, err := ParseJoinToken(text)
	if err != nil {
		return err
	}
	const listenerFD = 3 // the first file descriptor after standard input, output and error
	l, err := net.FileListener(os.NewFile(listenerFD, "invitation"))
	if err != nil {
		return fmt.Errorf("serve an invitation: no socket was handed over, this is `quorate init --invite`'s: %w", err)
	}
	log := slog.New(slog.DiscardHandler) // for hosts without a system log, such as containers
	if to, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_INFO, "quorate"); err == nil {
		log = slog.New(slog.NewTextHandler(to, nil))
	}
	err = (&JoinServer{Token: token, ConfigFile: file, Log: log, QueryCluster: queryCluster}).Serve(ctx, l)
	log.Info("the invitation has ended", "address", token.Addr, "error", err)
	return err
}
