// Package installed verifies that the programs, users and CA files that a cluster configuration
// refers to exist on this host, and that its health checks and hooks will work under the daemon.
package installed

import (
	"errors"
	"io/fs"
	"os"
	"sync"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/unitfile"
	"github.com/quorate/quorate/internal/util/redact"
	"github.com/quorate/quorate/internal/util/regularfile"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// Missing returns a problem for each program, user or CA file that the health checks and hooks of
// doc need but that is missing or unusable on this host. A witness needs none of them. Missing
// inspects files with the caller's privileges and executes nothing.
func Missing(doc fsm.Document) []config.Problem {
	var p problemList
	loadSandbox := sync.OnceValue(loadHostSandbox)
	for _, a := range doc.Actions() {
		switch action := a.Does.(type) {
		case fsm.CommandCheck:
			_, argv, _ := setpriv.Unwrap(action.Argv)
			if len(accountsIn(action.Argv)) > 0 {
				p.checkProgram(a.Path, []string{setpriv.Path}, loadSandbox)
			}
			p.checkProgram(a.Path, argv, loadSandbox)
			p.checkUser(a.Path+".user", action.User)
		case fsm.HTTPCheck:
			p.checkCAFile(a.Path+".ca", action.CA)
		}
	}
	return p
}

func loadHostSandbox() sandbox { return sandboxOf(unitfile.Load(os.DirFS("/"), unitfile.Daemon)) }

type problemList []config.Problem

func (p *problemList) add(path, text, value, hint string) {
	*p = append(*p, config.Problem{Path: path, Text: text, Value: value, Hint: hint})
}

func (p *problemList) checkProgram(path string, argv []string, loadSandbox func() sandbox) {
	if len(argv) == 0 {
		return
	}
	info, err := os.Stat(argv[0])
	name := redact.Program(argv[0])
	switch {
	case errors.Is(err, fs.ErrPermission) && loadSandbox().hiddenBy(argv[0]) == protectHome:
		p.add(path, "cannot access the program: "+errorWithoutPath(err), name,
			"move it to /usr/local/bin, because the daemon's systemd sandbox hides /root and /home (ProtectHome)")
	case errors.Is(err, fs.ErrNotExist) && name != argv[0]:
		p.add(path, "no such program on this host", name,
			"if the path includes arguments, make each of them a separate list item")
	case errors.Is(err, fs.ErrNotExist):
		p.add(path, "no such program on this host", name, "install it, or correct the path")
	case err != nil:
		p.add(path, "cannot access the program: "+errorWithoutPath(err), name,
			"check the permissions of its directories, or run this command as the daemon's user")
	case !info.Mode().IsRegular():
		p.add(path, "is not a regular file", name, "use the path of a program")
	case info.Mode().Perm()&0o111 == 0:
		p.add(path, "is not executable", name, "make it executable with chmod +x")
	}
}

func (p *problemList) checkUser(path, name string) {
	if name == "" {
		return
	}
	if _, err := lookupUser(name); err != nil {
		p.add(path, "no such user on this host", name, "create the user, or use another one")
	}
}

func (p *problemList) checkCAFile(path, name string) {
	if name == "" {
		return
	}
	f, err := regularfile.Open(name)
	if err != nil {
		p.add(path, "cannot read the CA certificates: "+errorWithoutPath(err), name,
			"install the file on every node, or remove the key to use the system's CA certificates")
		return
	}
	_ = f.Close()
}

// errorWithoutPath returns the text of err without the file path, which the problem already shows.
func errorWithoutPath(err error) string {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return err.Error()
}
