package conf

import (
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
)

// Opening a FIFO would block for ever.
func TestIncludeMustBeRegularFile(t *testing.T) {
	_, _, diags := Read(fstest.MapFS{
		"k.conf": {Data: []byte("include pipe\n")},
		"pipe":   {Mode: fs.ModeNamedPipe},
	}, File{Path: "k.conf"})
	if len(diags) != 1 || !strings.Contains(diags[0].Text, "is not a regular file") {
		t.Errorf("Read() reports %+v, want one error about the FIFO", diags)
	}
}
