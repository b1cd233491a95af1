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
	"github.com/quorate/quorate/internal/token"
)

const (
	// systemdConfigFile is the configuration file that the systemd unit passes to the daemon.
	systemdConfigFile = "/etc/quorate/quorate.yaml"
	// startTimeout limits the wait for the daemon to listen on its socket, which usually takes tens
	// of milliseconds.
	startTimeout = 20 * time.Second
	// pollInterval is how often to check whether a process has started or exited.
	pollInterval = 20 * time.Millisecond
	// The PID files of the daemon and the join server, in the directory of the socket. The scripts
	// of the deb and rpm packages also read them to stop these processes.
	daemonPIDFile     = "quorate.pid"
	joinServerPIDFile = "invitation.pid"
)

// StartDaemon starts the daemon with the configuration at file. If systemd is running, it enables
// and starts the service. Otherwise, as in a container, it starts a detached process and waits
// until that process listens on its socket. The result how is a human-readable description of the
// method used.
func StartDaemon(ctx context.Context, file string, cfg *config.Config) (how string, err error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return startDetached(ctx, file, cfg)
	}
	if file != systemdConfigFile {
		return "", fmt.Errorf("the systemd service uses %s; start this configuration manually: quorate run --config %s",
			systemdConfigFile, file)
	}
	if out, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", "quorate").CombinedOutput(); err != nil {
		return "", fmt.Errorf("systemctl enable --now quorate: %w: %s; see journalctl -u quorate",
			err, bytes.TrimSpace(out))
	}
	return "as a service: systemctl status quorate", nil
}

// DefaultLogFile is the log of a daemon that `quorate init` started on a host without systemd.
const DefaultLogFile = "/var/log/quorate.log"

// startDetached starts the daemon in a new session, so that it outlives this process.
func startDetached(ctx context.Context, file string, cfg *config.Config) (string, error) {
	runDir := filepath.Dir(cfg.Socket)
	if err := os.MkdirAll(runDir, 0o755); err != nil {
		return "", wrapWriteError(runDir, err)
	}
	path := filepath.Join(filepath.Dir(cfg.DataDir), "quorate.log")
	if cfg.DataDir == config.DefaultDataDir {
		path = DefaultLogFile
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
	cmd.Stdout = log
	cmd.Stderr = log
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
			return "", fmt.Errorf("the daemon exited during startup (%v); last line of %s: %s",
				err, path, lastLine(path))
		case <-ctx.Done():
			return "", fmt.Errorf("the daemon does not respond on %s; see %s: %w", cfg.Socket, path, ctx.Err())
		case <-time.After(pollInterval):
		}
	}
	if err := writePID(cfg, daemonPIDFile, cmd.Process.Pid); err != nil {
		return "", err
	}
	return fmt.Sprintf("in the background until the next reboot, because this host has no systemd: process %d, log %s",
		cmd.Process.Pid, path), nil
}

func lastLine(path string) string {
	// A read error can be ignored, because the caller's message tells the user where to find the
	// file.
	text, _ := os.ReadFile(path)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}

// detachedCommand returns a command that runs this executable with args in a new session.
func detachedCommand(args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find the quorate executable: %w", err)
	}
	cmd := exec.Command(self, args...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd, nil
}

// joinPortOffset is added to the node's port to get the join server's port. If that port is in use,
// the kernel picks a free one.
const joinPortOffset = 2

// ServeCommand is the hidden subcommand that IssueJoinToken runs to start the join server.
const ServeCommand = "serve-invitation"

// IssueJoinToken creates a join token for the cluster configured in file, and starts a background
// process that serves the token for up to ttl. Any previous token is revoked.
func IssueJoinToken(file string, cfg *config.Config, ttl time.Duration) (token.Join, error) {
	revokeJoinToken(cfg)
	addr := netip.AddrPortFrom(cfg.Address.Addr(), cfg.Address.Port()+joinPortOffset)
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(addr))
	// Any free port works, because the token includes the port.
	if errors.Is(err, syscall.EADDRINUSE) {
		l, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(addr.Addr(), 0)))
	}
	if err != nil {
		return token.Join{}, fmt.Errorf("serve the join token: %w", err)
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		return token.Join{}, fmt.Errorf("serve the join token: %w", err)
	}
	defer socket.Close()
	tok := token.NewJoin(l.Addr().(*net.TCPAddr).AddrPort(), time.Now().Add(ttl))
	cmd, err := detachedCommand(ServeCommand, file)
	if err != nil {
		return tok, err
	}
	cmd.ExtraFiles = []*os.File{socket}
	// Pass the secret on stdin, because other users can read a process's command line.
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		_, err = in.Write([]byte(tok.String() + "\n"))
		err = errors.Join(err, in.Close(), writePID(cfg, joinServerPIDFile, cmd.Process.Pid), cmd.Process.Release())
	}
	if err != nil {
		return tok, fmt.Errorf("serve the join token: %w", err)
	}
	return tok, nil
}

// writePID writes a PID file in the directory of the socket.
func writePID(cfg *config.Config, file string, pid int) error {
	path := filepath.Join(filepath.Dir(cfg.Socket), file)
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		// In /tmp, another user may have put a pipe or a link there. Neither must be opened.
		_ = os.Remove(path) // if the file stays, creating it fails
		err = createExclusive(path, []byte(strconv.Itoa(pid)+"\n"), 0o644)
	}
	if err != nil {
		return wrapWriteError(path, err)
	}
	return nil
}

// ServeJoinToken runs the join server in the process that IssueJoinToken started. text is the join
// token, and queryCluster is used as JoinServer.QueryCluster. The server logs to syslog.
func ServeJoinToken(
	ctx context.Context, file, text string, queryCluster func(context.Context, *config.Config) ClusterInfo,
) error {
	tok, err := token.ParseJoin(text)
	if err != nil {
		return err
	}
	const listenerFD = 3 // the first file descriptor after stdin, stdout and stderr
	l, err := net.FileListener(os.NewFile(listenerFD, "invitation"))
	if err != nil {
		return fmt.Errorf("serve the join token: no listening socket was passed; use `quorate init --invite` instead: %w",
			err)
	}
	log := slog.New(slog.DiscardHandler) // for hosts without syslog, such as containers
	if to, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_INFO, "quorate"); err == nil {
		log = slog.New(slog.NewTextHandler(to, nil))
	}
	err = (&JoinServer{Token: tok, ConfigFile: file, Log: log, QueryCluster: queryCluster}).Serve(ctx, l)
	log.Info("stopped serving the join token", "address", tok.Addr, "error", err)
	return err
}
