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

	binary string // in the shared folder
}

// suites are what a kernel matters to. The first is also in the quick run.
var suites = []string{"vipctl/fence", "vipctl/kernel", "vipctl/lan", "vipctl/traffic", "vipctl/vmac",
	"vipctl/rtnetlink", "vipctl", "vrrpcompat/wire"}

const suiteLimit = 40 * time.Minute // of one package; the slowest takes six on an idle processor

// compile builds the tests of the packages here, where it is quick.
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

// run runs the tests on a machine, in the package's own folder, and writes what they say to a log.
func (s *suite) run(ctx context.Context, m *machine, log string) error {
	ctx, cancel := context.WithTimeout(ctx, suiteLimit)
	defer cancel()
	started := time.Now()
	text, err := m.doLong(ctx,
		fmt.Sprintf("set -e\nmkdir -p /tree\nmountpoint -q /tree || mount -t 9p -o ro,trans=virtio,version=9p2000.L tree /tree\n"+
			"cp /share/%s /var/tmp/\ncd /tree/%s\nexec /var/tmp/%[1]s -test.v -test.parallel 1 -test.timeout %[3]s",
			s.binary, s.Package, suiteLimit))
	s.Took = time.Since(started)
	s.count(text)
	if werr := os.WriteFile(log, []byte(text), 0o644); werr != nil {
		return errors.Join(err, fmt.Errorf("write the log of the tests: %w", werr))
	}
	if err != nil && len(s.Failed) == 0 { // it did not come to an end
		return fmt.Errorf("the tests of %s: %w", s.Package, err)
	}
	return nil
}

var result = regexp.MustCompile(`(?m)^( *)--- (PASS|FAIL|SKIP): (\S+)`)

// count reads the log of `-test.v`. Each test counts once, however many parts it has; of what
// failed, and of what was skipped, parts are named too.
func (s *suite) count(log string) {
	for _, r := range result.FindAllStringSubmatch(log, -1) {
		whole := r[1] == ""
		switch {
		case r[2] == "FAIL":
			s.Failed = append(s.Failed, r[3])
		case r[2] == "SKIP":
			s.Skipped++
		case whole:
			s.Passed++
		}
	}
}
