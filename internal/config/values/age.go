package values

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// An AgeFlag is a DurationFlag that also accepts days of 24 hours, as in "2d" or "1d12h".
type AgeFlag struct{ *DurationFlag }

// NewAgeFlag returns a flag value that stores into d, and defaults to zero.
func NewAgeFlag(d *time.Duration) AgeFlag { return AgeFlag{NewDurationFlag(d, 0)} }

var dayCount = regexp.MustCompile(`([0-9.]+) *d(?:ays?)?`)

// Set parses s as a duration and stores the result.
func (f AgeFlag) Set(s string) error {
	inHours := dayCount.ReplaceAllStringFunc(strings.ToLower(s), func(match string) string {
		days, err := strconv.ParseFloat(dayCount.FindStringSubmatch(match)[1], 64)
		if err != nil {
			return match
		}
		return strconv.FormatFloat(24*days, 'f', -1, 64) + "h"
	})
	if err := f.DurationFlag.Set(inHours); err != nil {
		return errors.New("must be a duration with a unit, such as 15m, 12h, 2d or 1d12h")
	}
	return nil
}
