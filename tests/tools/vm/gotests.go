package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// A suite is the tests of one package, run on a machine.
type suite struct {
	Package string        `json:"package"`
	Passed  int           `json:"passed"`
	Failed  []string      `json:"failed"`
	Skipped int           `json:"skipped"`
	Took    time.Duration `json:"took_ns"`

	binary string // file name in the shared directory
}

// suites lists the packages whose behavior depends on the kernel. -quick runs only the first.
var suites = []string{"vipctl/fence", "vipctl/kernel", "vipctl/lan", "vipctl/traffic", "vipctl/vmac",
	"vipctl/rtnetlink", "vipctl", "vrrpcompat/wire"}

const suiteTimeout = 40 * time.Minute // per package; the slowest takes 6 minutes on an idle CPU

// compile builds the test binaries on the host, which is much faster than an emulated machine.
func compile(ctx context.Context, packages []string, share string) ([]*suite, error) {
	var out []*suite
	for _, p := range packages {
		s := &suite{Package: p, binary: strings.ReplaceAll(p, "/", "-") + ".test"}
		cmd := exec.CommandContext(ctx, "go", "test", "-c", "-ldflags", "-s -w", "-o", filepath.Join(share, s.binary),
			"./"+p)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if text, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("compile the tests of %s: %w:\n%s", p, err, text)
		}
		out = append(out, s)
	}
	return out, nil
}

// run runs the tests on a machine, in the package's directory, and writes their output to log.
func (s *suite) run(ctx context.Context, m *machine, log string) error {
	ctx, cancel := context.WithTimeout(ctx, suiteTimeout)
	defer cancel()
	started := time.Now()
	text, err := m.runContext(ctx,
		fmt.Sprintf("set -e\nmkdir -p /tree\nmountpoint -q /tree || mount -t 9p -o ro,trans=virtio,version=9p2000.L tree /tree\n"+
			"cp /share/%s /var/tmp/\ncd /tree/%s\nexec /var/tmp/%[1]s -test.v -test.parallel 1 -test.timeout %[3]s",
			s.binary, s.Package, suiteTimeout))
	s.Took = time.Since(started)
	s.countResults(text)
	if werr := os.WriteFile(log, []byte(text), 0o644); werr != nil {
		return errors.Join(err, fmt.Errorf("write the log of the tests: %w", werr))
	}
	if err != nil && len(s.Failed) == 0 { // the test binary crashed or timed out
		return fmt.Errorf("run the tests of %s: %w", s.Package, err)
	}
	return nil
}

var testResultLine = regexp.MustCompile(`(?m)^( *)--- (PASS|FAIL|SKIP): (\S+)`)

// countResults parses the output of -test.v. Passed counts only top-level tests. Failed and Skipped
// include subtests.
func (s *suite) countResults(log string) {
	for _, r := range testResultLine.FindAllStringSubmatch(log, -1) {
		topLevel := r[1] == ""
		switch {
		case r[2] == "FAIL":
			s.Failed = append(s.Failed, r[3])
		case r[2] == "SKIP":
			s.Skipped++
		case topLevel:
			s.Passed++
		}
	}
}
