package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// This file deals with a result of Once that is too large or not JSON. Its function must not run
// again, and no later attempt may go on with another value.

var errUnstored = errors.New("its function has run, but the result was too large or not JSON: return nothing or a key. " +
	"To go on with this job, Save a value under that name before the Once")

// saveUnstored saves null in place of a result. It lists the name first, so that no later attempt
// takes null for the result. The job no longer moves, since it would be dead afterwards.
func (c *Claim) saveUnstored(ctx context.Context, name string, why error) (isNew bool, err error) {
	c.change(func(o *output) { o.hasUnstored = true })
	if err := c.listUnstored(ctx, name); err != nil {
		return false, err
	}
	c.warn(fmt.Sprintf("the result of once %s was not stored, so the job is dead if it needs another attempt: %v", name, why))
	return c.save(ctx, name, nil)
}

func (c *Claim) listUnstored(ctx context.Context, name string) error {
	o := c.output.Load()
	o.listingUnstored.Lock()
	defer o.listingUnstored.Unlock()
	s, err := c.read(ctx)
	if names := s.unstored(); err == nil && !slices.Contains(names, name) {
		_, err = c.save(ctx, unstoredName, append(names, name))
	}
	return err
}

func (s Saved) unstored() (names []string) {
	_ = json.Unmarshal(s.Values[unstoredName], &names) // most jobs have none
	return names
}

// isUnstored reports that the value of a name is the null that stands for a lost result.
func (s Saved) isUnstored(name string) bool {
	return string(s.Values[name]) == "null" && slices.Contains(s.unstored(), name)
}
