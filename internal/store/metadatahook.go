package store

import (
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A program can install an enqueue hook that adds metadata to every job, such as the id of the request that is
// being served. Such a value often comes from outside, and may be invalid or too long. That must not make the
// enqueue fail, so the bad pair is left out, and a warning is logged at most once a minute.

var hookWarnings = rate.Sometimes{Interval: time.Minute}

// WithHookMeta adds the pairs from an enqueue hook to a job's own metadata. If both have a key, the job's value
// wins. A pair of the hook that is invalid or exceeds a limit is left out.
func WithHookMeta(own jobdata.Meta, hook map[string]string) jobdata.Meta {
	added := jobdata.MetaOf(hook)
	if all := jobdata.MergeMeta(added, own); added.IsZero() || jobdata.MetaFault(all) == nil {
		return all
	}
	if jobdata.MetaFault(own) != nil {
		return own // the job's own metadata is invalid, so the enqueue will refuse the job
	}
	for key, value := range jobdata.MetaPairs(added) {
		more := jobdata.MergeMeta(jobdata.MetaOf(map[string]string{key: value}), own)
		if err := jobdata.MetaFault(more); err != nil {
			hookWarnings.Do(func() {
				slog.Warn("kelpie: metadata of an enqueue hook was left out", "key", jobdata.Shorten(key, 80), "error", err)
			})
			continue
		}
		own = more
	}
	return own
}
