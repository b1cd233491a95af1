package fileperm

import (
	"io/fs"
	"slices"
	"strconv"
	"strings"
)

// overflowID is the user and group ID that the kernel shows for one that a user namespace does not map.
const overflowID = 65534

// accounts holds the local users and groups. Package os/user cannot list the members of a group.
type accounts struct {
	users, groups   []account
	inUserNamespace bool
}

// An account is a line of /etc/passwd or /etc/group.
type account struct {
	name string
	id   uint32
	// membership is the fourth field: the primary GID of a user, or the member list of a group.
	membership string
}

func loadAccounts(root fs.FS) accounts {
	uidMap, err := fs.ReadFile(root, "proc/self/uid_map")
	mapsAll := slices.Equal(strings.Fields(string(uidMap)), []string{"0", "0", "4294967295"})
	return accounts{
		users:           readAccounts(root, "etc/passwd"),
		groups:          readAccounts(root, "etc/group"),
		inUserNamespace: err == nil && !mapsAll,
	}
}

func readAccounts(root fs.FS, name string) (all []account) {
	text, _ := fs.ReadFile(root, name) // a container image may have no accounts
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) < 4 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if id, err := strconv.ParseUint(fields[2], 10, 32); err == nil {
			all = append(all, account{name: fields[0], id: uint32(id), membership: fields[3]})
		}
	}
	return all
}

func (a accounts) userName(uid uint32) string  { return nameOf(a.users, uid) }
func (a accounts) groupName(gid uint32) string { return nameOf(a.groups, gid) }

func nameOf(all []account, id uint32) string {
	if i := slices.IndexFunc(all, func(a account) bool { return a.id == id }); i >= 0 {
		return all[i].name
	}
	return formatID(id)
}

func formatID(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

// isUnmapped reports whether id says nothing about the real user or group. In a user namespace, the
// files of the host's root appear to belong to nobody.
func (a accounts) isUnmapped(id uint32) bool { return a.inUserNamespace && id == overflowID }

// hasOnlyMembers reports whether all members of a group are trusted. That is false for a group or a
// member that the local files do not have, because it may come from a directory service.
func (a accounts) hasOnlyMembers(gid uint32, isTrusted func(uid uint32) bool) bool {
	trustedNames := map[string]bool{"": true} // an empty member list splits into one empty name
	primary := formatID(gid)
	for _, u := range a.users {
		if isTrusted(u.id) {
			trustedNames[u.name] = true
		} else if u.membership == primary {
			return false
		}
	}
	isLocal := false
	for _, g := range a.groups {
		if g.id != gid {
			continue
		}
		isLocal = true
		if slices.ContainsFunc(strings.Split(g.membership, ","), func(name string) bool { return !trustedNames[name] }) {
			return false
		}
	}
	return isLocal
}
