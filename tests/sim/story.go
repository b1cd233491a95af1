package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// A Story is a scenario as text: what is done to a small World, and what must be so then.
//
//	# A comment. The first lines say what the scenario is about.
//	world hosts=3 lease=250ms
//	at 3s     cut n1
//	+20ms     move web n2
//	when      holds n2 10.0.0.200
//	+1ms      mend
//	at 6s     expect settled
//
// Each line begins with a time: `at` an instant of true time, `+` a while after the line before, or `when`, as soon as
// something is so (within ten seconds). What can be done is in storyCommands, and what can be waited for and expected in
// storyConditions. In a story whatever takes time takes what it takes on average, so that nothing depends on a seed.
type Story struct{ *World }

// Play plays a story. It returns what happened, and an error if something was not so that had to be.
func Play(text string) (trace string, err error) {
	s := &Story{}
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
		s.monitor.tracing, s.monitor.brief = true, true
		s.net.interceptor = &interceptor{}
		return nil
	}
	if s.World == nil {
		return fmt.Errorf("the first line is not a world")
	}
	rest, err := s.await(words)
	if err != nil || len(rest) == 0 || rest[0] == "end" {
		return err
	}
	do, ok := storyCommands[rest[0]]
	if !ok {
		return fmt.Errorf("no such command: %s; storyCommands has them all", rest[0])
	}
	s.tracef("-- %s", strings.Join(rest, " "))
	return s.callWithArgs(func(a storyArgs) { do(s, a) }, rest[1:])
}

// await lets time pass as the first words say, and returns the others.
func (s *Story) await(words []string) ([]string, error) {
	first := words[0]
	switch {
	case first == "at" && len(words) > 1:
		at, err := time.ParseDuration(words[1])
		if err == nil && at < s.now {
			err = fmt.Errorf("it is %v already", s.now)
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
	return nil, fmt.Errorf("a line begins with at, + or when")
}

// storyPatience is how long a story waits for something.
const storyWaitTimeout = 10 * time.Second

func (s *Story) waitFor(name string, words []string) error {
	cond, ok := storyConditions[name]
	if !ok {
		return fmt.Errorf("no such condition: %s; storyConditions has them all", name)
	}
	for end := s.now + storyWaitTimeout; s.now < end; s.Run(100 * time.Microsecond) {
		met := false
		if err := s.callWithArgs(func(a storyArgs) { met = cond(s, a) }, words); err != nil || met {
			return err
		}
	}
	return fmt.Errorf("not so within %v", storyWaitTimeout)
}

// A badWord is what args panics with.
type argError struct{ error }

// try gives words to a function that may find them wrong.
func (s *Story) callWithArgs(do func(storyArgs), words []string) (err error) {
	defer func() {
		if bad, ok := recover().(argError); ok {
			err = bad
		}
	}()
	do(storyArgs{s.World, words})
	return nil
}
