// Package installed checks whether this host has the programs, users and certificates that a document names.
package installed

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"strconv"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

// Missing returns what the checks and hooks of a document need and this host lacks: programs, users and certificates. Only a
// member needs them. It looks with the rights of the caller, and runs nothing.
func Missing(doc fsm.Document) []config.Problem {
	var p programs
	for _, a := range doc.Actions() {
		switch does := a.Does.(type) {
		case fsm.CommandCheck:
			p.program(a.Path, does.Argv)
			p.user(a.Path+".user", does.User)
		case fsm.HTTPCheck:
			p.certificates(a.Path+".ca", does.CA)
		}
	}
	return p
}

type programs []config.Problem

func (p *programs) add(path, text, value, do string) {
	*p = append(*p, config.Problem{Path: path, Text: text, Value: value, Do: do})
}

func (p *programs) program(path string, argv []string) {
	if len(argv) == 0 {
		return
	}
	info, err := os.Stat(argv[0])
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.add(path, "no such program on this host", argv[0], "install it, or write another path")
	case err != nil:
		p.add(path, "the program cannot be looked at: "+reason(err), argv[0],
			"see to its directories, or check as the daemon's user")
	case !info.Mode().IsRegular():
		p.add(path, "is not a plain file", argv[0], "write the path of a program")
	case info.Mode().Perm()&0o111 == 0:
		p.add(path, "cannot be executed", argv[0], "chmod +x it")
	}
}

func (p *programs) user(path, name string) {
	if name == "" {
		return
	}
	_, err := user.Lookup(name)
	if _, number := strconv.ParseUint(name, 10, 32); err != nil && number == nil {
		_, err = user.LookupId(name)
	}
	if err != nil {
		p.add(path, "no such user on this host", name, "create it, or write another")
	}
}

func (p *programs) certificates(path, name string) {
	if name == "" {
		return
	}
	f, err := os.Open(name)
	if err != nil {
		p.add(path, "the certificates cannot be read: "+reason(err), name,
			"put them there on every node, or remove the key to trust the system's")
		return
	}
	_ = f.Close()
}

// reason returns the text of an error without the path, which the message shows already.
func reason(err error) string {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return err.Error()
}
