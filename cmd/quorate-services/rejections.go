package main

import (
	"regexp"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
)

// Releases up to format version 7 say only in text why they reject a VIP. These patterns match the
// wording of those releases, and must not follow later changes to it.
var (
	releasedKeyError = regexp.MustCompile(`(?m)^(?:([^:\n]*):.*?)??((vips\.[a-z0-9-]+\S*): .*)`)
	releasedRefusal  = regexp.MustCompile(`another host is using one of the VIPs|the kernel does not accept a VIP`)
)

// rejectedKeys returns the keys for which the daemon rejected a configuration.
func rejectedKeys(err *api.Error) (keys []api.KeyError) {
	if len(err.Keys) > 0 {
		return err.Keys
	}
	for _, m := range releasedKeyError.FindAllStringSubmatch(err.Text, -1) {
		keys = append(keys, api.KeyError{Node: m[1], Key: m[3], Text: m[2]})
	}
	return keys
}

// wasRefused reports whether another host or the kernel keeps a node from taking a VIP.
func wasRefused(c fsm.Candidate) bool {
	if len(c.Unfit) == 0 {
		return slices.ContainsFunc(c.Why, releasedRefusal.MatchString)
	}
	return slices.Contains(c.Unfit, election.UnfitConflict.String()) ||
		slices.Contains(c.Unfit, election.UnfitKernelRefused.String())
}
