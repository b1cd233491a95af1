package config

import "fmt"

// maxNotes is the maximum number of warnings, and of notes about non-canonical values, that are listed
// for one file. It allows a few for each of MaxGroups groups.
const maxNotes = 5000

// A noteList collects messages that do not make a file invalid. Beyond maxNotes it only counts them.
type noteList struct {
	listed  []string
	omitted int
}

func (l *noteList) add(e *Error) {
	if len(l.listed) == maxNotes {
		l.omitted++
		return
	}
	l.listed = append(l.listed, e.Error())
}

// lines returns the messages about the named file. If some were omitted, the last line counts them,
// with the given plural noun.
func (l *noteList) lines(file, noun string) []string {
	if l.omitted == 0 {
		return l.listed
	}
	return append(l.listed, file+": "+omittedNotes(l.omitted, noun).String())
}

func omittedNotes(count int, noun string) Problem {
	return Problem{Text: fmt.Sprintf("%d more %s", count, noun), Hint: "address those above first"}
}
