package store

import (
	"log/slog"
	"time"

	"golang.org/x/time/rate"
)

var hookWarnings = rate.Sometimes{Interval: time.Minute}

// WithHookMeta adds the pairs from an enqueue hook to a job's own metadata. If both have a key, the job's
// value wins. A pair of the hook that is invalid or exceeds a limit is left out: such a value often comes
// from outside, and must not make the enqueue fail.
func WithHookMeta(own Meta, hook map[string]string) Meta {
	added := MetaOf(hook)
	if all := MergeMeta(added, own); added.IsZero() || MetaFault(all) == nil {
		return all
	}
	if MetaFault(own) != nil {
		return own // the enqueue refuses it
	}
	for key, value := range added.pairs() {
		more := MergeMeta(Meta{MetaMark(key, value)}, own)
		if err := MetaFault(more); err != nil {
			hookWarnings.Do(func() {
				slog.Warn("kelpie: metadata of an enqueue hook was left out", "key", Shorten(key, 80), "error", err)
			})
			continue
		}
		own = more
	}
	return own
}
