package installed

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/util/fileperm"
)

func TestAdviceSparesHomeDirectory(t *testing.T) {
	const file = "/home/deploy/hook"
	writers := []fileperm.Writer{
		{Kind: fileperm.Owner, Name: "deploy", Path: file},
		{Kind: fileperm.Owner, Name: "deploy", Path: "/home/deploy"},
	}
	if _, fix := describeWriters(writers[:1], file); !strings.Contains(fix, "`chown root "+file+"`") {
		t.Errorf("the advice for another user's file is %q, want a chown command", fix)
	}
	if _, fix := describeWriters(writers, file); strings.Contains(fix, "chown") {
		t.Errorf("the advice for a file in another user's directory is %q, want no chown command", fix)
	}
}
