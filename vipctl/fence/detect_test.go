package fence

import (
	"errors"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

func TestTryLoad(t *testing.T) {
	mode, err := DetectAttachMode()
	if mode == 0 {
		t.Skipf("needs the privileges of the fence: %v", err)
	}
	if err := TryLoad(mode); err != nil {
		t.Errorf("TryLoad() = %v, want nil", err)
	}

	original := readSpec
	defer func() { readSpec = original }()
	readSpec = func() (*ebpf.CollectionSpec, error) {
		spec, err := original()
		if err == nil {
			spec.Programs["fence_in_eth"].Instructions = asm.Instructions{asm.Return()} // without a return value
		}
		return spec, err
	}
	if err := TryLoad(mode); !errors.Is(err, ErrUnavailable) {
		t.Errorf("TryLoad() of a program that the kernel rejects = %v, want ErrUnavailable", err)
	}
}
