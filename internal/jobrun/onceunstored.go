package jobrun

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file handles a result of Once that cannot be stored, because it is too large or not JSON.
//
// For example, the function of Once("report") sends a mail and returns 1 MiB, which is over the limit of 64
// KiB. The function must not run again, so Once saves null under "report", and the current attempt goes on with
// the real result. A later attempt must not mistake that null for the result. So the name is also added to the
// list in the saved value "kelpie.unstored", and a later attempt is dead when it reaches that Once.

var errUnstored = errors.New("its function has run, but the result was too large or not JSON: return nothing or a key. " +
	"To go on with this job, Save a value under that name before the Once")

// saveUnstored saves null in place of a result that cannot be stored, and logs a warning with the reason why.
// It lists the name before it saves the null, so that a crash in between cannot leave a null that looks like a
// real result. The job stops yielding, because it would be dead when it resumed.
func (c *Claim) saveUnstored(ctx context.Context, name string, why error) (isNew bool, err error) {
	c.change(func(o *output) { o.hasUnstored = true })
	if err := c.listUnstored(ctx, name); err != nil {
		return false, err
	}
	c.warn(fmt.Sprintf("the result of once %s was not stored, so the job is dead if it needs another attempt: %v", name, why))
	return c.save(ctx, name, nil)
}

// listUnstored adds a name to the saved list of lost results. It reads the list and writes it back under a
// lock, so that concurrent calls of Once do not overwrite each other's names.
func (c *Claim) listUnstored(ctx context.Context, name string) error {
	o := c.output.Load()
	o.listingUnstored.Lock()
	defer o.listingUnstored.Unlock()
	s, err := c.read(ctx)
	if names := jobdata.UnstoredNames(s); err == nil && !slices.Contains(names, name) {
		_, err = c.save(ctx, jobdata.UnstoredName, append(names, name))
	}
	return err
}
