package lab

import (
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestServiceFreesPortOfSharedSocket holds a second descriptor of the socket, as a forked child does.
func TestServiceFreesPortOfSharedSocket(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	h := addHost(t, NewForTest(t), "a", 1)
	first := must.Get(h.AcceptTCP(":8080"))(t)
	inherited := must.Get(first.listener.File())(t)
	defer inherited.Close()
	must.Do(t, first.Close())
	second := must.Get(h.AcceptTCP(":8080"))(t) // fails the test if the port is still in use
	must.Do(t, second.Close())
}
