package main

import (
	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/finding"
)

const rootDescription = `quorate keeps each virtual IP (VIP) on one host of a cluster. Raft chooses the owner, the kernel
enforces the owner's lease, and gratuitous ARP, VRRP or BGP announces the VIP.

To begin, run "quorate init" on the first host, or convert keepalived's files with "quorate import".`

const rootExamples = `  quorate status          # are the VIPs up, and would a failover work?
  quorate explain web     # why is this group on its node?
  quorate init            # create a cluster
  quorate import --help   # migrate from keepalived`

// rootEpilogue ends `quorate --help`, and the description in the man page.
const rootEpilogue = `
Exit codes:

    0  success
    1  the command failed or was refused
    2  invalid command line
    3  (check only) the file is valid, but this machine is not one of its nodes

Manual: /usr/share/doc/quorate/docs/README.md, or
` + finding.ManualBaseURL + "docs/README.md\n"

// List the commands in the order in which they are added, which puts the most common ones first.
func init() { cobra.EnableCommandSorting = false }

// addEpilogue appends rootEpilogue to the help of root, but not to that of its subcommands.
func addEpilogue(root *cobra.Command) {
	printHelp := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		printHelp(c, args)
		if c == root {
			c.Print(rootEpilogue)
		}
	})
}
