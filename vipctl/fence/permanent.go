package fence

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/cilium/ebpf"
)

// MarkPermanent records that addrs have no lifetime, and so would stay on this host if the process
// died. The fence then keeps dropping packets to them after InboundDropPeriod, including those of
// local programs. Call it before adding such an address. The mark lasts until Delete.
func (f *Fence) MarkPermanent(addrs []netip.Addr) error {
	keys, err := addrKeys(addrs)
	if err != nil {
		return err
	}
	if done, err := batchUpdate(f.maps[permanentMap], keys, uint8(1)); err != nil {
		return fmt.Errorf("mark %s as permanent in the fence: %w", addrs[done], err)
	}
	return nil
}

// unmarkPermanent undoes MarkPermanent.
func (f *Fence) unmarkPermanent(addrs []netip.Addr) error {
	for _, a := range addrs {
		if err := f.maps[permanentMap].Delete(a.As16()); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return fmt.Errorf("unmark %s as permanent in the fence: %w", a, err)
		}
	}
	return nil
}
