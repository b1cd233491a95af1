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
)

// A Node is one member of a Cluster.
type Node struct {
	Name   string
	Host   *Host
	Config string // path
	Socket string // path
	Data   string // path of its data_dir

	binary        string
	privateMounts bool
	nice          int
	disk          *Disk         // nil unless asked for
	memory        *MemoryCgroup // nil unless asked for
	proc          *Process
}

// Start starts the node's daemon; it must not be running.
func (n *Node) Start() error {
	if n.proc != nil && n.proc.Running() {
		return fmt.Errorf("start %s: it runs already (pid %d)", n.Name, n.proc.Pid())
	}
	p, err := n.Host.Start(Command{
		Name: "quorate", Args: []string{n.binary, "run", "--config", n.Config},
		PrivateMounts: n.privateMounts, Memory: n.memory, Nice: n.nice,
	})
	if err != nil {
		return err
	}
	n.proc = p
	return nil
}

// Process returns the node's daemon as it was started last; nil before Start.
func (n *Node) Process() *Process { return n.proc }

// ended says how the node's daemon ended, with the end of its log.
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
		return fmt.Errorf("%s ended by itself (%s), and its log cannot be read: %w", n.Name, how, err)
	}
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	return fmt.Errorf("%s ended by itself (%s); the end of its log %s:\n%s",
		n.Name, how, n.proc.Log, strings.Join(lines[max(0, len(lines)-6):], "\n"))
}

// Move asks the node's daemon to have the group moved to another.
func (n *Node) Move(ctx context.Context, to *Node) error {
	return retryTransient(ctx, func() error {
		err := n.moveOnce(ctx, to)
		if err != nil && strings.Contains(err.Error(), "is on "+to.Name+" already") { // by an earlier order, or since the owner stood still
			return nil
		}
		return err
	})
}

// move is Move without another try.
func (n *Node) moveOnce(ctx context.Context, to *Node) error {
	_, err := runCLI(ctx, n.binary, "move", Group, to.Name, "--socket", n.Socket)
	return err
}

// Status asks the node's daemon what it sees.
func (n *Node) Status(ctx context.Context) (Status, error) {
	var s Status
	if n.proc == nil || !n.proc.Running() {
		return s, fmt.Errorf("%s does not run", n.Name)
	}
	out, cliErr := runCLI(ctx, n.binary, "status", "--json", "--socket", n.Socket)
	if err := json.Unmarshal(out, &s); err != nil && cliErr == nil {
		return s, fmt.Errorf("read the status of %s: %w; it was: %s", n.Name, err, out)
	}
	if s.Node == "" { // else the daemon has answered: without a quorum that is exit code 1 all the same
		return s, cliErr
	}
	return s, nil
}

// Look asks the daemon the same without the command line, which costs a process each time.
func (n *Node) APIStatus(ctx context.Context) (Status, error) {
	var s Status
	if n.proc == nil || !n.proc.Running() {
		return s, fmt.Errorf("%s does not run", n.Name)
	}
	if err := GetJSON(ctx, n.Socket, "/v1/status", &s); err != nil {
		return s, fmt.Errorf("ask %s: %w", n.Name, err)
	}
	return s, nil
}

// Ask asks the daemon at a socket and decodes its answer into v.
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
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return d.DialContext(ctx, "unix", socket) },
	}}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s", path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(v)
}

// Status is the part of `quorate status --json` that outside tools rely on.
type Status struct {
	Cluster   string         `json:"cluster"`
	ClusterID string         `json:"cluster_id"` // empty until formed
	Node      string         `json:"node"`
	Leader    string         `json:"leader"`
	Quorum    bool           `json:"quorum"`
	Ready     bool           `json:"ready"`
	State     string         `json:"state"`
	Problems  []string       `json:"problems"`
	Members   []StatusMember `json:"members"`
	VIPs      []StatusVIP    `json:"vips"`
	// Neighbours is how many hosts the node would tell of a take-over, one by one.
	Neighbours int `json:"neighbours"`
	// Refused counts the connections that were refused, and Foreign the datagrams of strangers, by reason.
	Refused map[string]uint64 `json:"refused"`
	Foreign map[string]uint64 `json:"foreign"`
}

// StatusMember is one node as another sees it.
type StatusMember struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Role    string `json:"role"`
	Voter   bool   `json:"voter"`
	Alive   bool   `json:"alive"`
	Drained bool   `json:"drained"`
}

// StatusVIP is one group as a node sees it.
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
	VRRP             struct {
		ID       int    `json:"id"`
		State    string `json:"state"`
		Priority int    `json:"priority"`
	} `json:"vrrp"`
}

// StatusClaim is another host's claim to an address of the owner.
type StatusClaim struct {
	Address string `json:"address"`
	MAC     string `json:"mac"`
	Count   int    `json:"count"`
}

// Group returns the lab's group in a status.
func (s Status) Group() (StatusVIP, bool) { return s.groupByName(Group) }

func (s Status) groupByName(name string) (StatusVIP, bool) {
	i := slices.IndexFunc(s.VIPs, func(v StatusVIP) bool { return v.Name == name })
	if i < 0 {
		return StatusVIP{}, false
	}
	return s.VIPs[i], true
}

// quorate calls the command line and returns what it printed, also when it fails.
func runCLI(ctx context.Context, binary string, args ...string) ([]byte, error) {
	return runCLIOn(ctx, nil, binary, args...)
}

// quorateIn does it on a host; nil: outside all of them.
func runCLIOn(ctx context.Context, h *Host, binary string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var out, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdout, cmd.Stderr = &out, &stderr
	start := cmd.Start
	if h != nil {
		start = func() error { return h.Do(cmd.Start) }
	}
	err := start()
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("quorate %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(out.String()+stderr.String()))
	}
	return out.Bytes(), err
}
