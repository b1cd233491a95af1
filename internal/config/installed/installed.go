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
	var p problemList
	for _, a := range doc.Actions() {
		switch action := a.Does.(type) {
		case fsm.CommandCheck:
			p.checkProgram(a.Path, action.Argv)
			p.checkUser(a.Path+".user", action.User)
		case fsm.HTTPCheck:
			p.checkCAFile(a.Path+".ca", action.CA)
		}
	}
	return p
}

type problemList []config.Problem

func (p *problemList) add(path, text, value, hint string) {
	*p = append(*p, config.Problem{Path: path, Text: text, Value: value, Hint: hint})
}

func (p *problemList) checkProgram(path string, argv []string) {
	if len(argv) == 0 {
		return
	}
	info, err := os.Stat(argv[0])
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.add(path, "no such program on this host", argv[0], "install it, or write another path")
	case err != nil:
		p.add(path, "the program cannot be looked at: "+errorWithoutPath(err), argv[0],
			"see to its directories, or check as the daemon's user")
	case !info.Mode().IsRegular():
		p.add(path, "is not a plain file", argv[0], "write the path of a program")
	case info.Mode().Perm()&0o111 == 0:
		p.add(path, "cannot be executed", argv[0], "chmod +x it")
	}
}

func (p *problemList) checkUser(path, name string) {
	if name == "" {
		return
	}
	_, err := user.Lookup(name)
	if _, parseErr := strconv.ParseUint(name, 10, 32); err != nil && parseErr == nil {
		_, err = user.LookupId(name)
	}
	if err != nil {
		p.add(path, "no such user on this host", name, "create it, or write another")
	}
}

func (p *problemList) checkCAFile(path, name string) {
	if name == "" {
		return
	}
	f, err := os.Open(name)
	if err != nil {
		p.add(path, "the certificates cannot be read: "+errorWithoutPath(err), name,
			"put them there on every node, or remove the key to trust the system's")
		return
	}
	_ = f.Close()
}

// reason returns the text of an error without the path, which the message shows already.
func errorWithoutPath(err error) string {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return err.Error()
}
