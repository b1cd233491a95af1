// Package resident reports how much of a file a process has locked in memory.
package resident

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// LockedBytes returns the total size of the locked mappings of the file at path in process pid.
func LockedBytes(t testing.TB, pid int, path string) (bytes int64) {
	t.Helper()
	smaps := must.Get(os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid)))(t)
	var size int64 // of the current mapping; zero if it maps another file
	for line := range strings.Lines(string(smaps)) {
		var start, end int64
		if _, err := fmt.Sscanf(line, "%x-%x ", &start, &end); err == nil {
			size = 0
			if strings.HasSuffix(line, " "+path+"\n") {
				size = end - start
			}
		}
		if strings.HasPrefix(line, "VmFlags:") && strings.Contains(line, " lo ") {
			bytes += size
		}
	}
	return bytes
}
