package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A Pair is two nodes, n1 and n2, and a shared witness on the host n3. It has no observers.
type Pair struct {
	Nodes   [2]*Node
	Witness *Witness
}

// NewPair creates the three hosts. It starts nothing, so the first two can also run keepalived.
func (l *Lab) NewPair(binary string) (*Pair, error) {
	p := &Pair{}
	for i := range p.Nodes {
		h, err := l.AddHost(fmt.Sprint("n", i+1), i+1)
		if err != nil {
			return nil, err
		}
		base := filepath.Join(l.dir, h.Name)
		p.Nodes[i] = &Node{
			Name: h.Name, Host: h, Binary: binary, Nice: PackagedNice, TimerSlack: PackagedTimerSlack,
			Config: base + ".yaml", Socket: base + ".sock", Data: base,
		}
	}
	h, err := l.AddHost("n3", 3)
	if err != nil {
		return nil, err
	}
	p.Witness = h.NewWitness(binary)
	return p, nil
}

// An Import is the output of `quorate import` on one node.
type Import struct {
	Config string // the node's file, with the lab's paths for the key, the data and the socket
	Report string
}

// Import imports without a join token, given the text of each node's keepalived.conf. It starts
// the witness, runs `quorate import` on both nodes, and writes their configuration files.
func (p *Pair) Import(ctx context.Context, confs [2]string) (imports [2]Import, err error) {
	if err := p.Witness.Start(); err != nil {
		return imports, err
	}
	token, err := p.Witness.Token(ctx)
	if err != nil {
		return imports, err
	}
	dir := p.Witness.Host.lab.dir
	keyFile := filepath.Join(dir, "cluster.key")
	if _, err := RunCLI(ctx, p.Nodes[0].Binary, "keygen", "--out", keyFile); err != nil {
		return imports, err
	}
	args := []string{"--witness", token, "--peers", "n1=10.0.0.1,n2=10.0.0.2"}
	for i, n := range p.Nodes {
		path := filepath.Join(dir, n.Name+"-original.conf")
		if err := os.WriteFile(path, []byte(confs[i]), 0o644); err != nil {
			return imports, err
		}
		args = append(args, n.Name+"="+path)
	}
	for i, n := range p.Nodes {
		if imports[i], err = n.runImport(ctx, keyFile, args); err != nil {
			return imports, err
		}
	}
	return imports, nil
}

// runImport runs `quorate import` with args on the node's host, and writes the node's file.
func (n *Node) runImport(ctx context.Context, keyFile string, args []string) (Import, error) {
	args = append([]string{"import", "--node", n.Name}, args...)
	text, report, err := runCLIOn(ctx, n.Host, n.Binary, args...)
	if err != nil {
		return Import{}, err
	}
	config := strings.Replace(string(text), "/etc/quorate/cluster.key", keyFile, 1) +
		fmt.Sprintf("data_dir: %s\nsocket: %s\n", n.Data, n.Socket)
	return Import{config, string(report)}, os.WriteFile(n.Config, []byte(config), 0o644)
}
