package config

import (
	"strings"

	"github.com/quorate/quorate/internal/config/yamlfile"
)

// A value records one value of the configuration file. Rules between keys use it to find out
// whether a key is present and valid, and where it is.
type value struct {
	key          *key
	state        valueState
	pos          yamlfile.Pos // for a named section, the position of the name
	path         string
	text         string            // source text
	parsed       any               // parsed value of a scalar
	name         string            // name of the entry in a formMap mapping
	shorthandFor *section          // the section that this scalar is shorthand for, if any
	section      *section          // the definition of a section's keys
	shorthand    bool              // the section is written as the plain value of its first key
	keys         map[string]*value // children of a section, except the absent ones
	items        []*value          // elements of a list or formMap mapping, in file order
}

type valueState uint8

const (
	_            valueState = iota
	stateAbsent             // not in the file
	stateInvalid            // an error was reported for the value
	stateValid              // present and, taken by itself, valid
)

// A valueIndex maps key paths to the values of a file.
type valueIndex map[string]*value

// pos returns the file position of path or, if the file omits that key, of its closest enclosing
// section.
func (idx valueIndex) pos(path string) yamlfile.Pos {
	for ; path != ""; path = path[:max(0, strings.LastIndexByte(path, '.'))] {
		if v := idx[path]; v != nil {
			return v.pos
		}
	}
	return yamlfile.Pos{}
}

func (v *value) isValid() bool  { return v.state == stateValid }
func (v *value) isAbsent() bool { return v.state == stateAbsent }

// child returns the value of the named key in section v. For an unknown key it returns an absent
// value, never nil.
func (v *value) child(name string) *value {
	if in, ok := v.keys[name]; ok {
		return in
	}
	if v.section != nil {
		if k := v.section.find(name); k != nil {
			return v.absentChild(k)
		}
	}
	return &value{state: stateAbsent, path: yamlfile.JoinPath(v.path, name)}
}

// absentChild returns the value of key k of section v for a file that omits the key.
func (v *value) absentChild(k *key) *value {
	if v.shorthand {
		return &value{key: k, state: stateAbsent, path: v.path, shorthandFor: v.section}
	}
	return &value{key: k, state: stateAbsent, path: yamlfile.JoinPath(v.path, k.name)}
}
