package setup

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/humanize"
)

// NoneAnswer is the value that the user enters when there are no other nodes, or no witness.
const NoneAnswer = "none"

// HostNetwork describes this host's network configuration, which Prompt uses to suggest and
// validate answers.
type HostNetwork struct {
	Links       []config.Link
	LocalAddrs  []LocalAddr                 // the result of the LocalAddrs function
	RouteSource func(netip.Addr) netip.Addr // normally the RouteSource function
}

// Prompt interactively completes the answers, offering a default where it can. It asks for the
// other nodes before this node's address, because GuessNodeAddress uses them to suggest that
// address. Each answer is validated immediately, and the prompt is repeated if the answer is
// invalid.
func (a *Answers) Prompt(in io.Reader, out io.Writer, host HostNetwork) error {
	q := &prompter{in: bufio.NewReader(in), out: out}
	validator := func(flags ...string) func() error { return func() error { return a.validate(host.Links, flags...) } }
	q.promptString(&a.Cluster, "Cluster name", "the same on every node", validator("--cluster"))
	q.promptString(&a.Node, "Node name", "", validator("--node"))
	q.promptList(&a.Peers, "Other nodes", "one, two or four addresses; "+NoneAnswer+": no failover",
		validator("--peers"))
	if a.isPair() && a.Witness == "" {
		q.promptString(&a.Witness, "Witness token", "two nodes need a third vote; on a third host, run "+
			"`systemctl enable --now quorate-witness`, and `quorate witness --token` to get a token; "+
			NoneAnswer+": no fault tolerance yet", func() error {
			if a.Witness == NoneAnswer {
				a.Witness = ""
			}
			return a.validate(host.Links, "--witness")
		})
	}
	if a.Address == "" {
		a.Address = GuessNodeAddress(host.LocalAddrs, a.Peers, host.RouteSource)
	}
	note := "where the other nodes reach this one"
	for _, o := range host.LocalAddrs {
		if o.Address.String() != a.Address {
			note += fmt.Sprintf("; or %s on %s", o.Address, o.Interface)
		}
	}
	q.promptString(&a.Address, "Node address", note, validator("--address"))
	// needsInterface reports whether the VIPs are valid except that the user has to name their
	// interface.
	needsInterface := func() bool {
		trial := *a
		if len(host.LocalAddrs) > 0 {
			trial.Interface = host.LocalAddrs[0].Interface
		}
		return a.Interface == "" && a.validate(host.Links, "--vip") != nil && trial.validate(host.Links, "--vip") == nil
	}
	q.promptList(&a.VIPs, "Virtual IP addresses", "for example 10.0.0.200/24", func() error {
		if needsInterface() {
			return nil
		}
		return a.validate(host.Links, "--vip")
	})
	if q.err == nil && needsInterface() {
		q.promptString(&a.Interface, "Interface for the VIPs", "they are not in any subnet of this host",
			validator("--interface", "--vip"))
	}
	if q.err != nil {
		return q.err
	}
	if a.isLeaseForVM {
		a.promptLease(q, validator("--lease"))
	}
	return nil
}

// promptLease offers the lease for a virtual machine. If the input has ended, it keeps that lease, so
// that answers that were recorded for a physical host work here too.
func (a *Answers) promptLease(q *prompter, validate func() error) {
	proposed := a.Lease
	q.promptString(&a.Lease, "Lease", "a virtual machine can pause; "+config.FormatDuration(config.DefaultLease)+
		" fails over faster, but also during a live migration", validate)
	if q.err != nil {
		a.Lease = proposed
		fmt.Fprintln(q.out)
	}
}

// isPair reports whether there is exactly one other node.
func (a *Answers) isPair() bool { return len(a.Peers) == 1 && a.Peers[0] != NoneAnswer }

// validate validates the answers and returns only the errors that concern the given command line
// flags. Answers that have not been given yet are replaced with placeholders.
func (a *Answers) validate(links []config.Link, flags ...string) error {
	t := *a
	if len(t.VIPs) == 0 {
		t.VIPs = []string{"192.0.2.200/32"}
	}
	if len(t.Peers) == 0 {
		t.Peers = []string{NoneAnswer}
	}
	if t.Address == "" {
		t.Address = "192.0.2.1"
	}
	if t.isPair() && t.Witness == "" {
		t.Peers = append(slices.Clone(t.Peers), "192.0.2.3")
	}
	_, err := FirstNodeFiles(t, "/etc/quorate/quorate.yaml", links)
	var all interface{ Unwrap() []error }
	var out []error
	if errors.As(err, &all) {
		for _, e := range all.Unwrap() {
			if f, ok := e.(*flagError); ok && slices.Contains(flags, f.flag) {
				out = append(out, errors.New(f.text))
			}
		}
	}
	return errors.Join(out...)
}

// A prompter asks questions on a terminal. After the first read error, all further prompts do
// nothing.
type prompter struct {
	in  *bufio.Reader
	out io.Writer
	err error
}

// promptString prompts for one value, offering the current value of answer as the default. It
// repeats the prompt until validate accepts the answer.
func (p *prompter) promptString(answer *string, label, note string, validate func() error) {
	p.prompt(*answer, label, note, validate, func(line string) { *answer = line })
}

// promptList prompts for a list separated by commas or spaces. It does nothing if answers is
// already non-empty.
func (p *prompter) promptList(answers *[]string, label, note string, validate func() error) {
	if len(*answers) > 0 {
		return
	}
	p.prompt("", label, note, validate, func(line string) {
		*answers = strings.FieldsFunc(line, func(r rune) bool { return r == ',' || r == ' ' })
	})
}

// prompt reads a line and passes it to set, repeating until validate succeeds. An empty line
// selects defaultValue.
func (p *prompter) prompt(defaultValue, label, note string, validate func() error, set func(line string)) {
	label += humanize.Parenthesize(note)
	if defaultValue != "" {
		label += " [" + defaultValue + "]"
	}
	for p.err == nil {
		fmt.Fprint(p.out, label+": ")
		line, err := p.in.ReadString('\n')
		if err != nil {
			p.err = errors.New("nothing was written: input ended before all questions were answered")
			return
		}
		line = cmp.Or(strings.TrimSpace(line), defaultValue)
		if line == "" {
			continue
		}
		set(line)
		invalid := validate()
		if invalid == nil {
			return
		}
		fmt.Fprintln(p.out, invalid)
	}
}
