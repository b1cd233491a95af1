// Package grammar has a table of keepalived's keywords. It says what may follow each keyword, and what becomes of it here.
package grammar

import (
	"slices"
	"strings"
)

// A Class says why a person has to know of a statement. What has a place in the new file has none, nor has what nobody needs there.
type Class string

// The classes.
const (
	Changed  Class = "changed"          // it means something slightly different here, or is said elsewhere
	LVS      Class = "LVS"              // it belongs to the load balancer and is left out
	Lost     Class = "lost"             // it was useful, and is not in the new file
	Trap     Class = "trap"             // in keepalived it does not mean what it seems to mean
	Decision Class = "needs a decision" // the user must choose
)

// A Shape says what may follow a keyword.
type Shape uint8

const (
	_       Shape = iota
	Value         // words on the same line
	Entries       // a block with a list, whose lines have no keywords
	Section       // a block with keywords
	Opaque        // anything, because nobody reads it
)

// A Keyword says what is known about one of keepalived's keywords. If it has neither Read nor Class, nobody needs it here.
type Keyword struct {
	Shape          Shape
	Translated     bool     // whether the translation uses it
	Class          Class    // what always has to be said of it
	Text           string   // the reason for Class
	StandaloneLoss string   // why it is lost with election: vrrp only
	HarmlessValues string   // the values with which nothing is lost
	Sub            Keywords // the keywords in its block, for a Section
	TakesArg       bool     // whether a word belongs to it, for an option of an address
}

// Keywords has the keywords of one block.
type Keywords map[string]Keyword

// A row describes one or more keywords about which the same is known. words has them with spaces between.
type row struct {
	words string
	Keyword
}

// build makes the keywords of one block from tables.
func build(tables ...[]row) Keywords {
	out := Keywords{}
	for _, r := range slices.Concat(tables...) {
		for _, w := range strings.Fields(r.words) {
			out[w] = r.Keyword
		}
	}
	return out
}

var (
	translatedValue = Keyword{Shape: Value, Translated: true}
	translatedList  = Keyword{Shape: Entries, Translated: true}
	unneeded        = Keyword{Shape: Value}
)

func translatedBlock(sub Keywords) Keyword {
	return Keyword{Shape: Section, Sub: sub, Translated: true}
}
func reportedValue(class Class, text string) Keyword {
	return Keyword{Shape: Value, Class: class, Text: text}
}
func reportedBlock(class Class, text string) Keyword {
	return Keyword{Shape: Opaque, Class: class, Text: text}
}

// valued has the keywords for which keepalived 2.2.7 demands a value.
var valueRequired = strings.Fields(`state interface virtual_router_id priority advert_int version preempt_delay mcast_src_ip mcast_dst_ip unicast_src_ip
	unicast_ttl notify notify_master notify_backup notify_fault notify_stop garp_master_delay garp_master_repeat garp_master_refresh
	garp_master_refresh_repeat garp_lower_prio_delay garp_lower_prio_repeat down_timer_adverts lvs_sync_daemon_interface interval timeout rise fall
	weight user process quorum vrrp_version vrrp_garp_master_delay vrrp_garp_master_repeat vrrp_garp_master_refresh vrrp_garp_interval
	vrrp_gna_interval vrrp_mcast_group4 vrrp_mcast_group6 vrrp_startup_delay smtp_server smtp_connect_timeout`)

// Blockless reports whether a keyword never has a block, wherever it stands.
func IsBlockless(word string) bool {
	found := false
	for _, all := range []Keywords{Root, Global, Instance, Auth, Sync, scriptKeywords, processKeywords, trackFileKeywords} {
		shape := all[word].Shape
		if shape > Value {
			return false
		}
		found = found || shape == Value
	}
	return found
}

// LacksValue reports whether a line has only a keyword, although that keyword must have a value.
func LacksValue(words []string) bool {
	return len(words) == 1 && slices.Contains(valueRequired, words[0])
}

// Second returns a second keyword on a line that begins with a keyword and its value. It returns an empty text if there is
// none, and for commands, which may have any words.
func (k Keywords) SecondKeyword(words []string) string {
	for i := 2; i < len(words) && !strings.HasPrefix(words[0], "notify") && words[0] != "script"; i++ {
		if k[words[i]].Shape != 0 {
			return words[i]
		}
	}
	return ""
}
