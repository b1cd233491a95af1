package fileperm

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
)

// The format of a POSIX access ACL, from linux/posix_acl_xattr.h. After the header, each entry has a
// tag and permissions of 16 bits and an ID of 32 bits, all little-endian.
const (
	aclAttribute  = "system.posix_acl_access"
	aclHeaderSize = 4
	aclEntrySize  = 8

	tagUser        = 0x02
	tagOwningGroup = 0x04
	tagGroup       = 0x08
)

// The permission bits of one class of users.
const (
	permSearch = 1
	permWrite  = 2
)

// A grant is a write permission of somebody other than the owner.
type grant struct {
	kind Kind
	id   uint32 // of the user or group
}

// writeGrants returns the write permissions in the mode and the ACL of n.
func writeGrants(n node) (grants []grant) {
	needed := uint16(permWrite)
	if n.mode.IsDir() {
		needed |= permSearch
	}
	mode := uint16(n.mode.Perm())
	if mode&needed == needed {
		grants = append(grants, grant{kind: Everyone})
	}
	if (mode>>3)&needed != needed {
		return grants // with an ACL, these bits are the mask that limits all of its entries
	}
	acl := readACL(n.path)
	if len(acl) == 0 {
		return append(grants, grant{Group, n.gid})
	}
	for entry := range slices.Chunk(acl, aclEntrySize) {
		if len(entry) < aclEntrySize || binary.LittleEndian.Uint16(entry[2:])&needed != needed {
			continue
		}
		switch id := binary.LittleEndian.Uint32(entry[4:]); binary.LittleEndian.Uint16(entry) {
		case tagUser:
			grants = append(grants, grant{ACLUser, id})
		case tagGroup:
			grants = append(grants, grant{ACLGroup, id})
		case tagOwningGroup:
			grants = append(grants, grant{ACLGroup, n.gid})
		}
	}
	return grants
}

// readACL returns the entries of a file's access ACL, or nil if it has none.
func readACL(name string) []byte {
	size, err := unix.Getxattr(name, aclAttribute, nil)
	if err != nil {
		return nil
	}
	acl := make([]byte, size)
	size, err = unix.Getxattr(name, aclAttribute, acl)
	if err != nil || size < aclHeaderSize {
		return nil
	}
	return acl[aclHeaderSize:size]
}
