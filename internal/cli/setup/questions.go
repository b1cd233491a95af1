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

// Alone is the answer to the question for the other nodes if there are none.
const Alone = "none"

// Here is what the questions go by.
type Here struct {
	Links   []config.Link
	Own     []Own                       // see OwnAddresses
	Towards func(netip.Addr) netip.Addr // see Towards
}

// Ask asks the user for what the answers do not have yet, and proposes something where it can. It asks for the other nodes before this
// node's address, because they help to find it: see Likeliest. Each answer is judged at once, and asked for again if it is wrong.
func (a *Answers) Ask(in io.Reader, out io.Writer, host Here) error {
	q := &asker{in: bufio.NewReader(in), out: out}
	by := func(flags ...string) func() error { return func() error { return a.wrong(host.Links, flags...) } }
	q.text(&a.Cluster, "Name of the cluster", "the same on every node", by("--cluster"))
	q.text(&a.Node, "Name of this node", "", by("--node"))
	q.list(&a.Peers, "The other nodes", "one, two or four addresses; "+Alone+": nobody takes over when this one fails", by("--peers"))
	if a.pair() && a.Witness == "" {
		q.text(&a.Witness, "The line of a witness", "two nodes need a third vote: `quorate witness` on any other host prints it; "+Alone+": neither may fail yet", func() error {
			if a.Witness == Alone {
				a.Witness = ""
			}
			return a.wrong(host.Links, "--witness")
		})
	}
	if a.Address == "" {
		a.Address = Likeliest(host.Own, a.Peers, host.Towards)
	}
	note := "by which the others reach it"
	for _, o := range host.Own {
		if o.Address.String() != a.Address {
			note += fmt.Sprintf("; or %s on %s", o.Address, o.Device)
		}
	}
	q.text(&a.Address, "The address of this node", note, by("--address"))
	// lacksDevice reports whether the virtual addresses are right, but for the device that only the user knows.
	lacksDevice := func() bool {
		with := *a
		if len(host.Own) > 0 {
			with.Interface = host.Own[0].Device
		}
		return a.Interface == "" && a.wrong(host.Links, "--vip") != nil && with.wrong(host.Links, "--vip") == nil
	}
	q.list(&a.VIPs, "Virtual addresses", "that one node at a time answers for; such as 10.0.0.200/24", func() error {
		if lacksDevice() {
			return nil
		}
		return a.wrong(host.Links, "--vip")
	})
	if q.err == nil && lacksDevice() {
		q.text(&a.Interface, "The device of the virtual addresses", "since they are in no network of this host", by("--interface", "--vip"))
	}
	return q.err
}

// pair reports whether there is one other node.
func (a *Answers) pair() bool { return len(a.Peers) == 1 && a.Peers[0] != Alone }

// wrong returns what is wrong with the answers that these flags stand for. What was not asked yet counts as right.
func (a *Answers) wrong(links []config.Link, flags ...string) error {
	t := *a
	if len(t.VIPs) == 0 {
		t.VIPs = []string{"192.0.2.200/32"}
	}
	if len(t.Peers) == 0 {
		t.Peers = []string{Alone}
	}
	if t.Address == "" {
		t.Address = "192.0.2.1"
	}
	if t.pair() && t.Witness == "" {
		t.Peers = append(slices.Clone(t.Peers), "192.0.2.3")
	}
	_, err := First(t, "/etc/quorate/quorate.yaml", links)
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

// An asker asks questions. After the first error it asks no more.
type asker struct {
	in  *bufio.Reader
	out io.Writer
	err error
}

// text asks one question, and proposes the present value of answer. It repeats the question until there is a right answer.
func (q *asker) text(answer *string, what, note string, judge func() error) {
	q.ask(*answer, what, note, judge, func(line string) { *answer = line })
}

// list asks for a list with commas or spaces between its parts. It does not ask if answers has some already.
func (q *asker) list(answers *[]string, what, note string, judge func() error) {
	if len(*answers) > 0 {
		return
	}
	q.ask("", what, note, judge, func(line string) {
		*answers = strings.FieldsFunc(line, func(r rune) bool { return r == ',' || r == ' ' })
	})
}

// ask takes the proposal for an empty line.
func (q *asker) ask(proposal, what, note string, judge func() error, take func(line string)) {
	what += humanize.Aside(note)
	if proposal != "" {
		what += " [" + proposal + "]"
	}
	for q.err == nil {
		fmt.Fprint(q.out, what+": ")
		line, err := q.in.ReadString('\n')
		if err != nil {
			q.err = errors.New("nothing was written: the questions were not answered to the end")
			return
		}
		if line = cmp.Or(strings.TrimSpace(line), proposal); line == "" {
			continue
		}
		take(line)
		wrong := judge()
		if wrong == nil {
			return
		}
		fmt.Fprintln(q.out, wrong)
	}
}
