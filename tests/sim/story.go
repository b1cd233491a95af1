package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// A Story is a scripted scenario: a text file of commands to run on a small World and conditions to
// check.
//
//	# A comment. The first lines describe the scenario.
//	world hosts=3 lease=250ms
//	at 3s cut n1
//	+20ms move web n2
//	when holds n2 10.0.0.200
//	+1ms mend
//	at 6s expect settled
//
// After the `world` line, each line begins with a time. `at` gives an absolute true time, `+` gives
// a delay after the previous line, and `when` waits up to ten seconds for a condition. See
// storyCommands for the commands, and storyConditions for the conditions to wait for or expect.
// Every delay in a story takes its mean value, so the outcome does not depend on a seed.
type Story struct{ *World }

// Play runs the story in text and returns its trace. It returns an error if a line is invalid, an
// expectation fails or a safety violation occurs.
func (s *Story) Play(text string) (trace string, err error) {
	for i, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || words[0][0] == '#' {
			continue
		}
		if err = s.runLine(words); err != nil {
			err = fmt.Errorf("line %d, %q: %w", i+1, line, err)
			break
		}
	}
	if s.World == nil {
		return "", err
	}
	s.Close()
	if v := s.monitor.violations; err == nil && len(v) > 0 {
		err = errors.New(v[0])
	}
	return strings.Join(s.monitor.trace, "\n"), err
}

func (s *Story) runLine(words []string) error {
	if words[0] == "world" {
		env, err := parseStoryWorld(words[1:])
		if err != nil {
			return err
		}
		s.World = New(env, 1)
		s.monitor.tracing = true
		s.monitor.brief = true
		s.net.interceptor = &interceptor{}
		return nil
	}
	if s.World == nil {
		return fmt.Errorf("the story must begin with a world line")
	}
	rest, err := s.await(words)
	if err != nil || len(rest) == 0 || rest[0] == "end" {
		return err
	}
	do, ok := storyCommands[rest[0]]
	if !ok {
		return fmt.Errorf("unknown command %q; see storyCommands", rest[0])
	}
	s.tracef("-- %s", strings.Join(rest, " "))
	return s.callWithArgs(func(a storyArgs) { do(s, a) }, rest[1:])
}

// await advances the simulation as specified by the time at the start of a line, and returns the
// remaining words.
func (s *Story) await(words []string) ([]string, error) {
	first := words[0]
	switch {
	case first == "at" && len(words) > 1:
		at, err := time.ParseDuration(words[1])
		if err == nil && at < s.now {
			err = fmt.Errorf("time %v is in the past: the story has reached %v", at, s.now)
		}
		if err == nil {
			s.Run(at - s.now)
		}
		return words[2:], err
	case first[0] == '+':
		d, err := time.ParseDuration(first[1:])
		if err == nil {
			s.Run(d)
		}
		return words[1:], err
	case first == "when" && len(words) > 1:
		return nil, s.waitFor(words[1], words[2:])
	}
	return nil, fmt.Errorf("the line begins with %q, want at, + or when", first)
}

// storyWaitTimeout is the maximum time that a `when` line waits for its condition.
const storyWaitTimeout = 10 * time.Second

func (s *Story) waitFor(name string, words []string) error {
	cond, ok := storyConditions[name]
	if !ok {
		return fmt.Errorf("unknown condition %q; see storyConditions", name)
	}
	for end := s.now + storyWaitTimeout; s.now < end; s.Run(100 * time.Microsecond) {
		met := false
		if err := s.callWithArgs(func(a storyArgs) { met = cond(s, a) }, words); err != nil || met {
			return err
		}
	}
	return fmt.Errorf("the condition is still false after %v, want true", storyWaitTimeout)
}

// An argError is the panic value with which storyArgs reports an invalid argument or a failed
// command.
type argError struct{ error }

// callWithArgs calls do with words as its arguments, and converts an argError panic into an error.
func (s *Story) callWithArgs(do func(storyArgs), words []string) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case argError:
			err = r
		default:
			panic(r)
		}
	}()
	do(storyArgs{s.World, words})
	return nil
}
