package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// A Node is one member of a Cluster or a Pair.
type Node struct {
	Name       string
	Host       *Host
	Config     string        // path of the configuration file
	Socket     string        // path of the API socket
	Data       string        // path of the data_dir
	Binary     string        // path of the program that the next Start runs
	Nice       int           // niceness of the daemon
	TimerSlack time.Duration // of the daemon; see Command
	Env        []string      // added to the environment of the daemon
	Disk       *Disk         // nil unless ClusterOptions.Disks is set

	privateMounts bool
	syncDelay     time.Duration // see ClusterOptions.SyncDelay
	memory        *MemoryCgroup // nil unless ClusterOptions.MemoryCgroups is set
	proc          *Process
}

// Start starts the node's daemon, which must not be running already.
func (n *Node) Start() error {
	if n.proc != nil && n.proc.Running() {
		return fmt.Errorf("start %s: it is already running (pid %d)", n.Name, n.proc.Pid())
	}
	p, err := n.Host.Start(Command{
		Name:          "quorate",
		Args:          withSyncDelay(n.syncDelay, n.Binary, "run", "--config", n.Config),
		Env:           n.Env,
		PrivateMounts: n.privateMounts,
		Memory:        n.memory,
		Nice:          n.Nice,
		TimerSlack:    n.TimerSlack,
	})
	if err != nil {
		return err
	}
	n.proc = p
	return nil
}

// withSyncDelay returns a command line that runs args and delays each of its syncs by d. With -D
// the command keeps its process ID, and with --seccomp-bpf its other system calls are not slowed
// down.
func withSyncDelay(d time.Duration, args ...string) []string {
	if d == 0 {
		return args
	}
	const syncs = "fsync,fdatasync"
	strace := []string{
		"strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=" + syncs,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%d", syncs, d.Microseconds()),
	}
	return append(strace, args...)
}

// Process returns the most recently started daemon process, or nil before the first Start.
func (n *Node) Process() *Process { return n.proc }

// exitError returns an error that describes how the daemon exited and includes the last lines of
// its log.
func (n *Node) exitError() error {
	if n.proc == nil {
		return fmt.Errorf("%s was not started", n.Name)
	}
	how := "exit code 0"
	if err := n.proc.Wait(0); err != nil {
		how = err.Error()
	}
	log, err := os.ReadFile(n.proc.Log)
	if err != nil {
		return fmt.Errorf("%s exited unexpectedly (%s), and its log cannot be read: %w", n.Name, how, err)
	}
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	return fmt.Errorf("%s exited unexpectedly (%s); the end of its log %s:\n%s",
		n.Name, how, n.proc.Log, strings.Join(lines[max(0, len(lines)-6):], "\n"))
}

// Move asks this node's daemon to move the group to the given node, and retries on transient
// errors.
func (n *Node) Move(ctx context.Context, to *Node) error {
	return n.Host.lab.RetryTransient(ctx, func() error {
		err := n.moveOnce(ctx, to)
		// An earlier attempt, or a failover after the owner stalled, has moved the group.
		if err != nil && strings.Contains(err.Error(), "is on "+to.Name+" already") {
			return nil
		}
		return err
	})
}

// moveOnce is like Move but does not retry.
func (n *Node) moveOnce(ctx context.Context, to *Node) error {
	_, err := RunCLI(ctx, n.Binary, "move", Group, to.Name, "--socket", n.Socket)
	return err
}

// Status returns the daemon's status by running `quorate status --json`.
func (n *Node) Status(ctx context.Context) (Status, error) {
	var s Status
	if n.proc == nil || !n.proc.Running() {
		return s, fmt.Errorf("%s is not running", n.Name)
	}
	out, cliErr := RunCLI(ctx, n.Binary, "status", "--json", "--socket", n.Socket)
	if err := json.Unmarshal(out, &s); err != nil && cliErr == nil {
		return s, fmt.Errorf("parse the status of %s: %w; the output was: %s", n.Name, err, out)
	}
	// Otherwise the daemon replied, although the command exits with 1 when there is no quorum.
	if s.Node == "" {
		return s, cliErr
	}
	return s, nil
}

// APIStatus is like Status, but queries the API socket directly to avoid starting a process.
func (n *Node) APIStatus(ctx context.Context) (Status, error) {
	var s Status
	if n.proc == nil || !n.proc.Running() {
		return s, fmt.Errorf("%s is not running", n.Name)
	}
	if err := GetJSON(ctx, n.Socket, "/v1/status", &s); err != nil {
		return s, fmt.Errorf("get the status of %s: %w", n.Name, err)
	}
	return s, nil
}

// GetJSON sends a GET request for path to the daemon's Unix socket and decodes the JSON response
// into v.
func GetJSON(ctx context.Context, socket, path string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://quorate"+path, nil)
	if err != nil {
		return err
	}
	var d net.Dialer
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return d.DialContext(ctx, "unix", socket)
		},
	}}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s returned %s, want 200 OK", path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(v)
}

// Status is the subset of `quorate status --json` that external tools rely on.
type Status struct {
	Cluster   string         `json:"cluster"`
	ClusterID string         `json:"cluster_id"` // empty until the cluster has formed
	Node      string         `json:"node"`
	Leader    string         `json:"leader"`
	Quorum    bool           `json:"quorum"`
	Ready     bool           `json:"ready"`
	State     string         `json:"state"`
	Problems  []string       `json:"problems"`
	Members   []StatusMember `json:"members"`
	VIPs      []StatusVIP    `json:"vips"`
	// Neighbours is the number of hosts that the node would notify individually of a takeover.
	Neighbours int `json:"neighbours"`
	// Refused counts rejected connections, and Foreign counts datagrams from outside the cluster,
	// both by reason.
	Refused map[string]uint64 `json:"refused"`
	Foreign map[string]uint64 `json:"foreign"`
}

// StatusMember is a cluster member as seen by the reporting node.
type StatusMember struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Role    string `json:"role"`
	Voter   bool   `json:"voter"`
	Alive   bool   `json:"alive"`
	Drained bool   `json:"drained"`
}

// StatusVIP is a group as seen by the reporting node.
type StatusVIP struct {
	Name             string        `json:"name"`
	Addresses        []string      `json:"addresses"`
	Owner            string        `json:"owner"`
	Epoch            uint64        `json:"epoch"`
	State            string        `json:"state"`
	Open             bool          `json:"open"`
	LeaseRemainingMS float64       `json:"lease_remaining_ms"`
	Problem          string        `json:"problem"`
	Claims           []StatusClaim `json:"claims"`
	OldConnections   *struct {
		Count int `json:"count"`
	} `json:"old_connections"`
	VRRP struct {
		ID       int    `json:"id"`
		State    string `json:"state"`
		Priority int    `json:"priority"`
	} `json:"vrrp"`
}

// StatusClaim is another host's conflicting claim to one of the owner's VIPs.
type StatusClaim struct {
	Address string `json:"address"`
	MAC     string `json:"mac"`
	Count   int    `json:"count"`
}

// Group returns the status of the lab's default group, and reports whether the group exists.
func (s Status) Group() (StatusVIP, bool) { return s.GroupByName(Group) }

// GroupByName returns the status of the named group, and reports whether the group exists.
func (s Status) GroupByName(name string) (StatusVIP, bool) {
	i := slices.IndexFunc(s.VIPs, func(v StatusVIP) bool { return v.Name == name })
	if i < 0 {
		return StatusVIP{}, false
	}
	return s.VIPs[i], true
}

// RunCLI runs the quorate binary and returns its standard output, even if the command fails.
func RunCLI(ctx context.Context, binary string, args ...string) ([]byte, error) {
	return RunCLIOn(ctx, nil, binary, args...)
}

// RunCLIOn is like RunCLI but runs the command in the network namespace of h. If h is nil, the
// command runs outside the lab's namespaces.
func RunCLIOn(ctx context.Context, h *Host, binary string, args ...string) ([]byte, error) {
	stdout, _, err := runCLIOn(ctx, h, binary, args...)
	return stdout, err
}

// runCLIOn is like RunCLIOn, but also returns the standard error.
func runCLIOn(ctx context.Context, h *Host, binary string, args ...string) (_, _ []byte, _ error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var out, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdout = &out
	cmd.Stderr = &stderr
	start := cmd.Start
	if h != nil {
		start = func() error { return h.Do(cmd.Start) }
	}
	err := start()
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("quorate %s: %w: %s",
			strings.Join(args, " "), err, strings.TrimSpace(out.String()+stderr.String()))
	}
	return out.Bytes(), stderr.Bytes(), err
}
