package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/tests/e2e/year"
)

const (
	// yearTitle selects this part with -only.
	yearTitle = "year"
	// yearBudget is the time after which no further round of events should end.
	yearBudget = 8 * time.Minute
	// yearSites is how many sites run at once. They mostly wait, and must leave CPU time unused.
	yearSites = 16
)

// yearRounds has the conditions of each round. After three rounds and after five, the phases are
// evenly spaced and their median is the middle of the advert interval.
var yearRounds = []year.Conditions{
	{Phase: 0.5, Leader: "n1"},
	{Phase: 0.1, Leader: "n2"},
	{Phase: 0.9, Leader: "n1"},
	{Phase: 0.3, Leader: "n1"},
	{Phase: 0.7, Leader: "n2"},
}

// A yearTrial is one run of an event with one contender.
type yearTrial struct {
	Who  year.Contender `json:"who"`
	What string         `json:"what"`
	year.Conditions
	year.Result
}

// year runs rounds of all events. After the minimum it runs all remaining rounds or none, so that
// the median stays fair.
func (b *benchmark) year(ctx context.Context, until time.Time) error {
	began := time.Now()
	if latest := began.Add(yearBudget); until.After(latest) {
		until = latest
	}
	rounds := min(b.minRuns, len(yearRounds))
	if err := b.runYearRounds(ctx, yearRounds[:rounds]); err != nil {
		return err
	}
	remaining := yearRounds[rounds:]
	needed := time.Since(began) * time.Duration(len(remaining)) / time.Duration(max(rounds, 1))
	if time.Until(until) < needed {
		return nil
	}
	return b.runYearRounds(ctx, remaining)
}

// runYearRounds runs each event once in each round, with both contenders.
func (b *benchmark) runYearRounds(ctx context.Context, rounds []year.Conditions) error {
	type job struct {
		event year.Event
		who   year.Contender
		round year.Conditions
	}
	var jobs []job
	// The last events take longest, so they start first.
	for _, e := range slices.Backward(year.Events) {
		for _, round := range rounds {
			jobs = append(jobs, job{e, year.Keepalived, round}, job{e, year.Quorate, round})
		}
	}
	trials, errs := inParallelAtMost(yearSites, jobs, func(j job) (yearTrial, error) {
		result, err := b.runEvent(ctx, j.event, j.who, j.round)
		if err != nil {
			err = fmt.Errorf("%s: %w", j.event.Name, err)
		}
		return yearTrial{Who: j.who, What: j.event.Name, Conditions: j.round, Result: result}, err
	})
	for i, trial := range trials {
		if errs[i] == nil || trial.TwoOwners > 0 { // two owners count even in a run that failed
			b.Year = append(b.Year, trial)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	b.logf("  finished %s", pluralize(len(b.Year), "run"))
	return errors.Join(errs...)
}

// runEvent runs e at a new site.
func (b *benchmark) runEvent(ctx context.Context, e year.Event, who year.Contender, c year.Conditions) (
	_ year.Result, err error,
) {
	if err := ctx.Err(); err != nil {
		return year.Result{}, err
	}
	l, err := b.newLab()
	if err != nil {
		return year.Result{}, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	site, err := year.NewSite(l, who, b.binary)
	if err != nil {
		return year.Result{}, err
	}
	return site.Run(ctx, e, c)
}
