package secrets

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

func TestSecretsStaySecret(t *testing.T) {
	tier.Long(t)
	t.Run("typos", testTypos)
	t.Run("cluster", testCluster)
}

// sampleToken is a valid witness token.
const sampleToken = "198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq"

// testTypos makes thousands of mistakes on the lines that have a secret, and searches what the daemon would
// report about each file. testCluster shows that the daemon reports nothing else.
func testTypos(t *testing.T) {
	s := newScanner()
	text := strings.ReplaceAll(s.newFile(t, "/lab", sampleToken), "NODE", "n1")
	host := config.Host{}
	s.requireCoverage(t, must.Get(host.Parse("quorate.yaml", []byte(text)))(t))
	leaksInFull := 0
	for line, file := range s.mistakes(strings.Split(text, "\n")) {
		cfg, err := host.Parse("quorate.yaml", []byte(file))
		if err == nil {
			s.check(t, fmt.Sprintf("a warning about the line %q", line), fmt.Append(nil, cfg.Warnings))
			continue
		}
		if s.find([]byte(err.Error())) != "" {
			leaksInFull++
		}
		s.check(t, fmt.Sprintf("the error for the line %q", line), []byte(config.WithoutSecrets(err).Error()))
	}
	if leaksInFull < 1000 {
		t.Errorf("%d full errors show a secret, want at least 1000: the mistakes test too little", leaksInFull)
	}
}

// mistakes yields a changed line and the file that results, for many mistakes that involve a secret.
func (s *scanner) mistakes(lines []string) iter.Seq2[string, string] {
	return func(yield func(line, file string) bool) {
		seen := map[string]bool{}
		for i, line := range lines {
			changed := misplacements(line)
			// Many lines differ only in their names, ports and markers.
			if shape := wordPattern.ReplaceAllString(line, "x"); s.find([]byte(line)) != "" && !seen[shape] {
				seen[shape] = true
				changed = append(changed, typos(line)...)
			}
			for _, c := range changed {
				if !yield(c, strings.Join(slices.Concat(lines[:i], []string{c}, lines[i+1:]), "\n")) {
					return
				}
			}
		}
	}
}

var (
	wordPattern = regexp.MustCompile(`[a-z0-9]+`)
	// boundaryPattern matches the starts of words and the punctuation, where a typo changes the syntax.
	boundaryPattern = regexp.MustCompile(`[a-z0-9]+|[^a-z0-9]`)
	// strayTexts are what a keyboard, a template or a word processor adds to a line.
	strayTexts = []string{
		" ", "\t", "\n", ": ", ", ", `"`, "'", "[", "]", "{", "}", "*", "&", "!", "%", "@", "`", "|", "/", `\`,
		"“", "\u00a0", "${" + markerPrefix + "}", "<" + markerPrefix + ">",
	}
)

// typos returns the line with one character removed or one stray text inserted, in many ways.
func typos(line string) (changed []string) {
	for _, span := range boundaryPattern.FindAllStringIndex(line, -1) {
		before, rest := line[:span[0]], line[span[0]:]
		changed = append(changed, before+string([]rune(rest)[1:]))
		for _, stray := range strayTexts {
			changed = append(changed, before+stray+rest)
		}
	}
	return changed
}

// misplacements returns the line with a secret in the wrong place: as the value of its key, or on a line
// of its own below it. The secrets are too long or too odd to be valid names.
func misplacements(line string) (changed []string) {
	key, _, hasKey := strings.Cut(line, ":")
	indent := line[:len(line)-len(strings.TrimLeft(line, " "))]
	for _, secret := range []string{sampleToken, "http://me:" + markerPrefix + "@example.org:x/"} {
		if hasKey {
			changed = append(changed, key+": "+secret, key+": ["+secret+"]", key+": {"+secret+"}")
		}
		changed = append(changed, line+"\n"+indent+"  "+secret, line+"\n"+indent+secret+":")
	}
	return changed
}
