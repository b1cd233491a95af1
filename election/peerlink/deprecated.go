package peerlink

import "github.com/quorate/quorate/fsm"

// This file keeps the API of release 8e083f1 for programs that were written against it. A key file
// can hold two keys during a key rotation. These functions use only the first, which is the key
// that the node sends with.

// LoadKey reads the first key of a key file.
//
// Deprecated: use LoadKeys.
func LoadKey(path string) (Key, error) {
	ks, err := LoadKeys(path)
	if err != nil {
		return Key{}, err
	}
	return ks[0], nil
}

// ParseKey returns the first key in the contents of a key file.
//
// Deprecated: use ParseKeys.
func ParseKey(text []byte) (Key, error) {
	ks, err := ParseKeys(text)
	if err != nil {
		return Key{}, err
	}
	return ks[0], nil
}

// Credentials generates a TLS identity for an instance.
//
// Deprecated: use Keys.Credentials.
func (k Key) Credentials(id fsm.InstanceID) (Credentials, error) { return Keys{k}.Credentials(id) }

// Gossip returns the 32-byte secret that encrypts datagrams.
//
// Deprecated: use Keys.Gossip.
func (k Key) Gossip() []byte { return Keys{k}.Gossip()[0] }
