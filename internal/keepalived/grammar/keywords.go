// Package grammar lists keepalived's configuration keywords. For each keyword it defines the syntax
// that follows, and whether the importer translates it, reports it or omits it as unneeded.
package grammar

import (
	"slices"
	"strings"
)

// Class is the category of a finding in the import report. Statements that are translated exactly
// or that quorate does not need have no class.
type Class string

// The classes of findings.
const (
	Changed Class = "changed" // behaves slightly differently or is configured elsewhere
	LVS     Class = "LVS"     // load balancer setting, which is omitted
	// Has an effect in keepalived, but is missing from the generated configuration.
	Lost     Class = "lost"
	Trap     Class = "trap"             // has a surprising effect in keepalived
	Decision Class = "needs a decision" // the user must choose
)

// Shape is the syntax that follows a keyword.
type Shape uint8

const (
	_       Shape = iota
	Value         // arguments on the same line
	Entries       // a block of list entries, which have no keywords
	Section       // a block of keywords
	Opaque        // a block whose contents are not interpreted
)

// Keyword describes one of keepalived's keywords. If neither Translated nor Class is set, quorate
// does not need the keyword.
type Keyword struct {
	Shape      Shape
	Translated bool   // the importer interprets the keyword
	Class      Class  // class of the finding that the keyword produces
	Text       string // text of that finding
	// Text of the finding (class Lost) for a keyword that cannot be translated for election: vrrp,
	// but can otherwise.
	StandaloneLoss string
	// Text of the finding (class Changed) for such a keyword in a cluster, if it matters there.
	ClusterChange string
	// Space-separated argument values with which the import can drop the keyword without changing
	// behaviour.
	HarmlessValues string
	Sub            Keywords // keywords in the block of a Section
	TakesArg       bool     // for an address option, whether an argument follows
}

// Keywords holds the keywords that are valid in one block, by name.
type Keywords map[string]Keyword

// A row assigns the same description to all keywords in words, which are separated by white space.
type row struct {
	words string
	Keyword
}

// build merges tables of rows into the keywords of one block.
func build(tables ...[]row) Keywords {
	out := Keywords{}
	for _, r := range slices.Concat(tables...) {
		for w := range strings.FieldsSeq(r.words) {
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

// valueRequired lists the keywords for which keepalived 2.2.7 requires an argument.
var valueRequired = strings.Fields(`
	state interface virtual_router_id priority advert_int version preempt_delay mcast_src_ip mcast_dst_ip
	unicast_src_ip unicast_ttl notify notify_master notify_backup notify_fault notify_stop garp_master_delay
	garp_master_repeat garp_master_refresh garp_master_refresh_repeat garp_lower_prio_delay garp_lower_prio_repeat
	down_timer_adverts lvs_sync_daemon_interface interval timeout rise fall weight user process quorum vrrp_version
	vrrp_garp_master_delay vrrp_garp_master_repeat vrrp_garp_master_refresh vrrp_garp_interval vrrp_gna_interval
	vrrp_mcast_group4 vrrp_mcast_group6 vrrp_startup_delay smtp_server smtp_connect_timeout`)

// IsBlockless reports whether word is a known keyword that takes no block in any context.
func IsBlockless(word string) bool {
	found := false
	for _, all := range []Keywords{Root, Global, Instance, Auth, Sync, scriptKeywords, processKeywords,
		trackFileKeywords} {
		shape := all[word].Shape
		if shape > Value {
			return false
		}
		found = found || shape == Value
	}
	return found
}

// LacksValue reports whether words consists only of a keyword that requires an argument.
func LacksValue(words []string) bool {
	return len(words) == 1 && slices.Contains(valueRequired, words[0])
}
