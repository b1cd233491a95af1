package bootstrap

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
)

// Configure writes the configuration file for this host's daemon to outFile. It copies the
// cluster's shared templateFile and, if membersFile exists, replaces the peers with this host and
// the current members. A new host can therefore find the cluster even after all of the original
// nodes are gone.
func Configure(templateFile, membersFile, outFile string) error {
	text, err := os.ReadFile(templateFile)
	if err != nil {
		return err
	}
	peers := hostPortPattern.FindAllString(string(peersPattern.Find(text)), -1)
	if peers == nil {
		return fmt.Errorf("%s must have a line such as peers: [10.0.0.21:7960, 10.0.0.22:7960, 10.0.0.23:7960]",
			templateFile)
	}
	_, port, _ := net.SplitHostPort(peers[0])
	self := net.JoinHostPort(os.Getenv("HOST_IP"), port)
	if text, err := os.ReadFile(membersFile); err == nil {
		others := slices.DeleteFunc(strings.Split(string(text), ","), func(p string) bool { return p == self })
		peers = append([]string{self}, others[:min(len(others), maxPeers-1)]...)
	} else if !slices.Contains(peers, self) {
		return fmt.Errorf("%s is not one of the nodes that form the cluster (%s): it joins when they have",
			self, strings.Join(peers, ", "))
	}
	peersLine := `peers: ["` + strings.Join(peers, `", "`) + `"]`
	return os.WriteFile(outFile, peersPattern.ReplaceAll(text, []byte(peersLine)), 0o600)
}
